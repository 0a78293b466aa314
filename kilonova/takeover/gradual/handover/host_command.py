"""Runs `[takeover] host_command`."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from typing import Final, NamedTuple

_OUTPUT_LINES: Final = 40


class Failure(NamedTuple):
    """A failed run. result: the end of a sentence about it. output: its last lines."""

    result: str
    output: Sequence[str] = ()


def run(words: Sequence[str], timeout: float) -> Failure | None:
    """Run a command. After a timeout or an interrupt its children are killed too, so that no step comes late."""
    with tempfile.TemporaryFile() as file:  # with a pipe, a service that it starts would keep this process waiting
        try:
            process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
            )
        except OSError as error:
            return Failure(f"cannot be run: {error.strerror}.")
        try:
            if process.wait(timeout) == 0:
                return None
            result = f"has ended with {process.returncode}."
        except subprocess.TimeoutExpired:
            result = f"has not ended within {timeout:g} seconds."
        finally:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        file.seek(0)
        return Failure(result, file.read().decode(errors="replace").splitlines()[-_OUTPUT_LINES:])
