"""The file paths of a rootless namespace, and the discovery of the processes in it."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from kilonova.rootless import processes
from kilonova.rootless.processes import Process

PRIVATE = Path("/run/yard")
"""A directory inside the rootless namespace, on a tmpfs that lives as long as any process in it."""
OUTER_NETWORK = PRIVATE / "net"
"""A mount of the outer network namespace, which has the uplink, the bridges and the guests."""
READY = PRIVATE / "ready"
"""Holds the rootless namespace's identity, once the first supervisor has set it up."""
MOUNTS = PRIVATE / "mounts"
"""Holds the name of the original mount namespace. Programs such as `ip netns exec` run in a copy of it."""


def get_search_path() -> str:
    """Return PATH plus the sbin directories, which ordinary users often lack."""
    return os.environ.get("PATH", os.defpath) + ":/usr/local/sbin:/usr/sbin:/sbin"


def get_path_in_process(process: Process, path: Path) -> Path:
    """Return the /proc path through which outside code reads a file as `process` sees it."""
    return Path(f"/proc/{process.pid}/root{path}")


class Layout(NamedTuple):
    """The directories and files of one rootless namespace."""

    directory: Path
    """Holds the logs. The namespace shuts down when this directory is removed."""
    runtime_dir: Path
    """Has sockets and process records. Its path is short, since that of a socket may have only 107 bytes."""

    @property
    def socket(self) -> Path:
        return self.runtime_dir / "keeper.sock"

    @property
    def marker(self) -> Path:
        """A file that is visible only to the processes in this rootless namespace."""
        return PRIVATE / self.runtime_dir.name

    def get_log_path(self, name: str) -> Path:
        return self.directory / "logs" / f"{name}.log"

    def get_record_path(self, name: str) -> Path:
        return self.runtime_dir / f"{name}.process"

    def list_members(self) -> list[Process]:
        """List all processes in the rootless namespace except the caller, whoever started them."""
        inside = []
        for pid in {int(name) for name in os.listdir("/proc") if name.isdigit()} - {os.getpid()}:
            with suppress(OSError):
                process = processes.find(pid) if os.stat(f"/proc/{pid}").st_uid == os.getuid() else None
                if process and get_path_in_process(process, self.marker).exists():
                    inside.append(process)
        return inside

    def clear(self) -> None:
        """Destroy the rootless namespace: terminate its processes and slirp4netns, and remove its sockets."""
        processes.terminate([processes.find_running(self.get_record_path("uplink"))])
        for _ in range(5):  # a member may start another while it ends
            if not (members := self.list_members()):
                break
            processes.terminate(members)
        shutil.rmtree(self.runtime_dir, ignore_errors=True)
