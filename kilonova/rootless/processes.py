"""Starts, tracks and terminates processes that outlive their parent, safely despite process id reuse."""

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
_MAX_LOG_BYTES = 1 << 20  # bytes
_children: list[subprocess.Popen[bytes]] = []


class Process(NamedTuple):
    """A process id with its start time and boot id, which distinguish it from later processes with that id."""

    pid: int
    started: int
    """Clock ticks since the machine booted."""
    boot: str

    def is_running(self) -> bool:
        return find(self.pid) == self

    def age(self) -> float:
        """Return the seconds since the process started."""
        return time.clock_gettime(time.CLOCK_BOOTTIME) - self.started / os.sysconf("SC_CLK_TCK")

    def signal(self, number: int) -> None:
        if self.is_running():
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


def read_record(record: Path) -> Process | None:
    """Return the process named in a PID file written by `start`, whether or not it is still running."""
    try:
        return Process(*json.loads(record.read_text()))
    except (FileNotFoundError, ValueError, TypeError):
        return None


def find_running(record: Path) -> Process | None:
    """Return the process named in a PID file written by `start`, or None if it is no longer running."""
    process = read_record(record)
    return process if process and process.is_running() else None


def start(argv: Sequence[str], record: Path, log: Path, env: Mapping[str, str], fds: Sequence[int] = ()) -> None:
    """Start a program in a new session, and write its PID file to the path `record`.

    The program does not run until that file is written, so killing the caller leaves no untracked process.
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
        write_json(record, find(child.pid))
        release.write(b"\n")


def write_json(file: Path, value: object) -> None:
    """Atomically replace a file with a value encoded as JSON."""
    draft = file.with_name(file.name + ".new")
    draft.write_text(json.dumps(value))
    draft.replace(file)


def reap() -> None:
    """Reap the exited child processes that `start` created."""
    for child in _children.copy():
        if child.poll() is not None:
            with suppress(ValueError):  # another thread was faster
                _children.remove(child)


def terminate(processes: Iterable[Process | None], patience: float = 5) -> None:
    """Terminate processes and wait for them. Those that ignore SIGTERM for `patience` seconds are killed."""
    ending = [process for process in processes if process]
    for number in (signal.SIGTERM, signal.SIGKILL):
        for process in ending:
            process.signal(number)
        wait_until(lambda: not any(process.is_running() for process in ending), patience)
    reap()


def wait_until(done: Callable[[], object], seconds: float) -> bool:
    """Poll `done` for up to `seconds` of real time, not simulated time, and return whether it became true."""
    for _ in range(int(seconds / _POLL)):
        if done():
            return True
        threading.Event().wait(_POLL)
    return bool(done())


def limit_log(log: Path) -> None:
    """Truncate a log that exceeds 1 MiB, because a guest can flood its DHCP server's log."""
    if log.stat().st_size > _MAX_LOG_BYTES:
        os.truncate(log, 0)


def read_last_lines(log: Path) -> str:
    """Return the end of a log, for an error message."""
    with suppress(OSError):
        return " ".join(log.read_text(errors="replace").splitlines()[-3:]) + f" (see {log})"
    return f"{log} cannot be read"
