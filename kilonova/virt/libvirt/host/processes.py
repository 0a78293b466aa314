"""Finds the QEMU processes of guests in /proc, to read their uptime, which libvirt does not report."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

_START_TIME: Final = 19  # the field of /proc/PID/stat, counted from the one after the program's name


def get_uptime(server: str) -> int | None:
    """Return the seconds since the guest's QEMU process started, or None if the process is not visible."""
    for pid in find_pids(server):
        with suppress(OSError):
            ticks = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[_START_TIME])
            return int(float(Path("/proc/uptime").read_text().split()[0]) - ticks / os.sysconf("SC_CLK_TCK"))
    return None


def find_pids(server: str) -> Iterator[int]:
    """Yield the ids of a guest's QEMU processes."""
    option = f"\0-uuid\0{server}\0".encode()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if option in (process / "cmdline").read_bytes():
                yield int(process.name)
