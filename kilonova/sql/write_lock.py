"""A lock that serializes this process's writes to an SQLite file and limits the wait for other processes.

A writer keeps waiting as long as the writers ahead of it make progress. Without progress, it gives up after
LOCK_TIMEOUT if another process (a backup, a shell) has locked the file, and after WRITE_TIMEOUT if a write of this
process is slow.

Only a few threads may wait for another process. Further writes fail at once, which leaves threads free to serve reads.
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql.local_store import LOCK_TIMEOUT

WRITE_TIMEOUT: Final = 30.0
"""Seconds that a write waits for a single write of this process; the same as for a pooled connection."""
_RETRY_INTERVAL: Final = 0.02  # seconds between attempts to lock the file
_POLL_INTERVAL: Final = 0.25  # seconds between checks of the reason for waiting
_MIN_TIMEOUT: Final = 0.05  # seconds for a thread that gets its turn when its timeout has passed
_WAITERS: Final = threading.BoundedSemaphore(3)
"""Limits the threads of this process that wait for locks of other processes."""


class DatabaseLocked(sa.exc.TimeoutError):
    """An SQLite file stayed locked for too long."""


class WriteLock:
    """The in-process lock for writes to one SQLite file. It does all waiting, so SQLite's busy_timeout is 0."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._timeout = LOCK_TIMEOUT  # seconds that the lock's holder may wait for other processes
        self._blocked = False  # whether the lock's holder is waiting for another process
        self._last_begin = clock.monotonic()  # when the latest write transaction began
        self._never_set = threading.Event()  # waits in real time, also under a simulated clock

    @contextmanager
    def hold(self) -> Iterator[None]:
        """Hold the SQLite file's write lock during the block. Raises DatabaseLocked if it is not free in time."""
        timeout = LOCK_TIMEOUT if self._lock.acquire(blocking=False) else self._wait()
        try:
            self._timeout = timeout
            yield
        finally:
            self._lock.release()

    def begin(self, driver: Any) -> None:
        """Run BEGIN IMMEDIATE on the sqlite3 connection `driver`. The calling thread must hold the lock."""
        deadline: float | None = None
        try:
            while not _try_begin(driver):
                self._blocked = True
                deadline = deadline or clock.monotonic() + self._timeout
                if clock.monotonic() >= deadline:
                    driver.execute("BEGIN IMMEDIATE")  # the last attempt: its error is raised
                    break
                self._never_set.wait(_RETRY_INTERVAL)
        except sqlite3.Error as error:
            raise sa.exc.OperationalError("BEGIN IMMEDIATE", None, error) from error
        finally:
            self._blocked = False
        self._last_begin = clock.monotonic()

    def _wait(self) -> float:
        """Acquire the lock, and return how many seconds remain for waiting on another process's file lock."""
        start, counted = clock.monotonic(), False
        try:
            while not self._lock.acquire(timeout=_POLL_INTERVAL):
                stalled = self._get_stall_time(start)
                if stalled >= (LOCK_TIMEOUT if self._blocked else WRITE_TIMEOUT):
                    raise DatabaseLocked(f"nobody could begin to write to the database for {stalled:.1f} seconds")
                if self._blocked and not counted:
                    counted = _WAITERS.acquire(blocking=False)
                    if not counted:
                        raise DatabaseLocked("another process has locked the database, and others wait for it")
        finally:
            if counted:
                _WAITERS.release()
        return max(_MIN_TIMEOUT, LOCK_TIMEOUT - self._get_stall_time(start))

    def _get_stall_time(self, start: float) -> float:
        """Return the seconds since `start`, or since the latest write transaction began if that is later."""
        return clock.monotonic() - max(start, self._last_begin)


def _try_begin(driver: Any) -> bool:
    """Begin a write transaction; False if another process has the file locked."""
    try:
        driver.execute("BEGIN IMMEDIATE")
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY:
            raise
        return False
    return True
