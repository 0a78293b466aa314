"""Runs disk image tools such as qemu-img as resource-limited subprocesses that die with their parent."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Collection
from pathlib import Path
from typing import IO, Final

_DIES_WITH_PARENT: Final = ("setpriv", "--pdeathsig", "KILL", "--no-new-privs")
_MAX_MESSAGE_BYTES: Final = 500


class ProgramFailed(OSError):
    """A program has failed. The text is what it wrote on its standard error, and may name paths of the host."""


def run(*argv: str | Path, limits: Collection[str] = (), accepted: Collection[int] = (0,)) -> bytes:
    """Run a program and return its output. limits: options of prlimit. accepted: exit codes. Raises ProgramFailed."""
    environment = {"PATH": os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin", "LC_ALL": "C"}
    # The output goes to files in memory, because a limit on the size of files does not apply to pipes.
    with _open_memory_file() as output, _open_memory_file() as errors:
        command = [*_DIES_WITH_PARENT, "prlimit", "--core=0", *limits, "--", *argv]
        code = subprocess.call(command, stdin=subprocess.DEVNULL, stdout=output, stderr=errors, env=environment)
        if code not in accepted:
            message = os.pread(errors.fileno(), _MAX_MESSAGE_BYTES, 0).decode(errors="replace").strip()
            raise ProgramFailed(message or f"{argv[0]} ended with status {code}")
        output.seek(0)
        return output.read()


def _open_memory_file() -> IO[bytes]:
    """Open a file without a name that works also when the disks are full."""
    if hasattr(os, "memfd_create"):  # Pythons that were built for an old glibc, as those of conda-forge, lack it
        return open(os.memfd_create("output"), "rb")
    return tempfile.TemporaryFile(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None)
