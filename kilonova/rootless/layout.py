"""Where the files of a yard are, and which processes belong to it."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from kilonova.rootless import processes
from kilonova.rootless.processes import Process

PRIVATE = Path("/run/yard")
"""Exists only inside, on a file system in memory that lives as long as any process of the yard."""
OUTER_NETWORK = PRIVATE / "net"
"""A mount of the outer network namespace, which has the uplink, the bridges and the guests."""
READY = PRIVATE / "ready"
"""Holds the yard's identity, once the first keeper has prepared the namespaces."""
MOUNTS = PRIVATE / "mounts"
"""Holds the name of the yard's mount namespace. Programs such as `ip netns exec` run in a copy of it."""


def search_path() -> str:
    """PATH with the folders of system programs, which ordinary users often lack."""
    return os.environ.get("PATH", os.defpath) + ":/usr/local/sbin:/usr/sbin:/sbin"


def seen_by(process: Process, path: Path) -> Path:
    """Return a file inside the yard, for readers outside."""
    return Path(f"/proc/{process.pid}/root{path}")


class Layout(NamedTuple):
    directory: Path
    """Has the logs. The yard ends when this directory is removed."""
    runtime_dir: Path
    """Has sockets and process records. Its path is short, since that of a socket may have only 107 bytes."""

    @property
    def socket(self) -> Path:
        return self.runtime_dir / "keeper.sock"

    @property
    def marker(self) -> Path:
        """The file that the processes of this yard see, and no others."""
        return PRIVATE / self.runtime_dir.name

    def log(self, name: str) -> Path:
        return self.directory / "logs" / f"{name}.log"

    def record(self, name: str) -> Path:
        return self.runtime_dir / f"{name}.process"

    def members(self) -> list[Process]:
        """Return the processes in the yard, whoever started them, without the calling one."""
        found = []
        for pid in {int(name) for name in os.listdir("/proc") if name.isdigit()} - {os.getpid()}:
            with suppress(OSError):
                process = processes.find(pid) if os.stat(f"/proc/{pid}").st_uid == os.getuid() else None
                if process and seen_by(process, self.marker).exists():
                    found.append(process)
        return found

    def clear(self) -> None:
        """End the uplink and all members, with which the namespaces end, and remove the sockets."""
        processes.end([processes.running(self.record("uplink"))])
        for _ in range(5):  # a member may start another while it ends
            if not (members := self.members()):
                break
            processes.end(members)
        shutil.rmtree(self.runtime_dir, ignore_errors=True)
