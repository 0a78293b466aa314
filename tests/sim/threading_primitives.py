"""Simulated replacements for `threading` and `kilonova.core.concurrency.threads`.

`install` patches them permanently into every loaded product module, so a process that simulates can do nothing else.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from sqlalchemy import event

from kilonova.core.concurrency import threads
from tests.sim.thread_scheduler import Worker, current


class Lock:
    """A simulated `threading.Lock`; a thread that waits for it is not scheduled."""

    def __init__(self) -> None:
        self._taken = False
        self._line: list[Worker] = []

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        if self._taken and not blocking:
            return False
        end = None
        while self._taken:
            runner = current().runner
            if end is None and timeout >= 0:
                end = runner.seconds + timeout
            if not runner.wait(self._line, None if end is None else end - runner.seconds) and self._taken:
                return False
        self._taken = True
        return True

    def release(self) -> None:
        self._taken = False
        if self._line:
            self._line[0].runner.wake(self._line)

    def locked(self) -> bool:
        return self._taken

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()


class Condition:
    """`threading.Condition`."""

    def __init__(self, lock: Any = None) -> None:
        self._lock = lock or Lock()
        self._line: list[Worker] = []

    def __enter__(self) -> bool:
        return bool(self._lock.acquire())

    def __exit__(self, *_: object) -> None:
        self._lock.release()

    def wait(self, timeout: float | None = None) -> bool:
        self._lock.release()
        try:
            return current().runner.wait(self._line, timeout)
        finally:
            self._lock.acquire()

    def wait_for(self, predicate: Callable[[], bool], timeout: float | None = None) -> bool:
        runner = current().runner
        end = None if timeout is None else runner.seconds + timeout
        while not predicate():
            left = None if end is None else end - runner.seconds
            if left is not None and left <= 0:
                return False
            self.wait(left)
        return True

    def notify(self, n: int = 1) -> None:
        if self._line:
            self._line[0].runner.wake(self._line, n)

    def notify_all(self) -> None:
        self.notify(len(self._line))


class Event:
    """`threading.Event`."""

    def __init__(self) -> None:
        self._is_set = False
        self._line: list[Worker] = []

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        if self._line:
            self._line[0].runner.wake(self._line)

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        if not self._is_set:
            current().runner.wait(self._line, timeout)
        return self._is_set


class Threading:
    """The module `threading` as the product sees it."""

    Lock, Condition, Event = Lock, Condition, Event

    def __getattr__(self, name: str) -> Any:
        return getattr(threading, name)


def _start(name: str, run: Callable[[], object]) -> threading.Thread:
    return current().runner.start(name, run)


def install() -> None:
    """Put the product's threads under the simulation's scheduler, and SQLite on the simulated clock."""
    simulated = Threading()
    for name, module in list(sys.modules.items()):
        if name.startswith("kilonova.") and getattr(module, "threading", None) is threading:
            module.threading = simulated
    threads.start = _start
    event.listen(sa.pool.Pool, "connect", _install_simulated_julianday)


def _install_simulated_julianday(connection: Any, _record: object) -> None:
    """Leases and deadlines of the journal go by the clock of the database, which is SQLite's `julianday`."""
    connection.create_function("julianday", 1, lambda _now: _JULIAN_START + current().runner.seconds / 86400.0)


_JULIAN_START = 2461041.5  # 2026-01-01
