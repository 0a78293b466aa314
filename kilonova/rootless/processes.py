"""Starts, recognises and ends processes that outlive their parent, although the system reuses process ids."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_POLL = 0.02  # seconds
_LARGEST_LOG = 1 << 20  # bytes
_children: list[subprocess.Popen[bytes]] = []


class Process(NamedTuple):
    """A process id, with what tells its process from later ones that get the same id."""

    pid: int
    started: int
    """Clock ticks since the machine booted."""
    boot: str

    def runs(self) -> bool:
        return find(self.pid) == self

    def age(self) -> float:
        """Seconds since it started."""
        return time.clock_gettime(time.CLOCK_BOOTTIME) - self.started / os.sysconf("SC_CLK_TCK")

    def signal(self, number: int) -> None:
        if self.runs():
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)


def find(pid: int) -> Process | None:
    """Return the process that has this id now. A zombie counts only until its last thread has closed its files."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return None
    state, threads, started = fields[0], int(fields[17]), int(fields[19])
    if state in b"ZX" and threads <= 1:
        return None
    return Process(pid, started, Path("/proc/sys/kernel/random/boot_id").read_text().strip())


def recorded(record: Path) -> Process | None:
    """Return the process that `start` wrote to the file, whether it still runs or not."""
    try:
        return Process(*json.loads(record.read_text()))
    except (FileNotFoundError, ValueError, TypeError):
        return None


def running(record: Path) -> Process | None:
    """Return the process that `start` wrote to the file, if it still runs."""
    process = recorded(record)
    return process if process and process.runs() else None


def start(argv: Sequence[str], record: Path, log: Path, env: Mapping[str, str], fds: Sequence[int] = ()) -> None:
    """Start a program in a session of its own.

    A shell holds the program back until the record is written, so a caller that is killed leaves no unknown process.
    """
    with log.open("ab") as output:
        child = subprocess.Popen(
            ["/bin/sh", "-c", 'read -r _ && exec "$@" </dev/null', "sh", *argv],
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            env=env,
            cwd="/",
            pass_fds=fds,
            start_new_session=True,
        )
    _children.append(child)
    assert child.stdin is not None
    with child.stdin as release:
        write(record, find(child.pid))
        release.write(b"\n")


def write(file: Path, value: object) -> None:
    """Replace a JSON file in one step."""
    draft = file.with_name(file.name + ".new")
    draft.write_text(json.dumps(value))
    draft.replace(file)


def reap() -> None:
    """Collect the children of `start` that have ended."""
    for child in _children.copy():
        if child.poll() is not None:
            with suppress(ValueError):  # another thread was faster
                _children.remove(child)


def end(processes: Iterable[Process | None], patience: float = 5) -> None:
    """End processes and wait for them. Those that ignore SIGTERM for `patience` seconds are killed."""
    ending = [process for process in processes if process]
    for number in (signal.SIGTERM, signal.SIGKILL):
        for process in ending:
            process.signal(number)
        wait_until(lambda: not any(process.runs() for process in ending), patience)
    reap()


def wait_until(done: Callable[[], object], seconds: float) -> bool:
    """Return whether `done` came true in time. This is real time, whatever clock the cloud has."""
    for _ in range(int(seconds / _POLL)):
        if done():
            return True
        threading.Event().wait(_POLL)
    return bool(done())


def limit_log(log: Path) -> None:
    """Empty a log that has grown large: a guest can make its DHCP server write without end."""
    if log.stat().st_size > _LARGEST_LOG:
        os.truncate(log, 0)


def last_lines(log: Path) -> str:
    """Return the end of a log, for an error message."""
    with suppress(OSError):
        return " ".join(log.read_text(errors="replace").splitlines()[-3:]) + f" (see {log})"
    return f"{log} cannot be read"
