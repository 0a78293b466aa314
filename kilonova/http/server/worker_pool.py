"""The threads that run WSGI applications, few at a time.

Python threads that compute slow each other down: two serve more requests a second than eight. So only a few requests
run at once, and client addresses take turns. A request that takes long (it waits for a lock, or builds a large list)
no longer counts, and the next one gets an additional thread.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from functools import partial
from itertools import count
from queue import SimpleQueue
from typing import Any, Protocol, TypeVar

from kilonova.core import clock
from kilonova.core.concurrency import run_token, threads
from kilonova.core.concurrency.fair_queue import FairQueue

T = TypeVar("T")
_Job = tuple[Callable[[], Any], "asyncio.Future[Any]"]


class ClientLeft(OSError):
    """The client has closed the connection, or the server stops."""


class Client(Protocol):
    """The connection for which a function runs. It calls `on_lost` when it is closed."""

    address: str
    on_lost: Callable[[], None]


class WorkerPool:
    """Runs functions on threads.

    at_once: functions that run at the same time, besides long ones. most: the largest number of threads. patience:
    seconds after which a function counts as long. Threads start when they are needed. All methods belong to one event
    loop.
    """

    def __init__(self, name: str, at_once: int, most: int, patience: float) -> None:
        self._name, self._at_once, self._most, self._patience = name, at_once, max(at_once, most), patience
        self._numbers = count()
        self._jobs: dict[int, _Job] = {}  # by number, until a thread takes them or their client leaves
        self._order: FairQueue[int] = FairQueue()
        self._calls: SimpleQueue[bool] = SimpleQueue()  # True for each number in the order; False ends a thread
        self._unfinished = 0
        self._lock = threading.Lock()
        self._threads = 0
        self._busy_since: dict[int, float] = {}  # by thread
        self._watching = False

    def run(self, work: Callable[[], T], client: Client | None = None) -> asyncio.Future[T]:
        """Run a function on a thread. The future gets its result or exception.

        If the client leaves before the function has begun, it does not run, and the exception is ClientLeft.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()
        self._unfinished += 1
        number = next(self._numbers)
        with self._lock:
            self._jobs[number] = work, future
            self._order.put(client.address if client else "", number)
        if client:
            client.on_lost = partial(self._drop, number)
        self._calls.put(True)
        if self._unfinished > self._threads:
            if self._threads < self._at_once:
                self._add_thread()
            elif not self._watching:
                self._watching = True
                loop.call_later(self._patience, self._watch, loop)
        return future

    def close(self) -> None:
        """End the threads when the queue is empty."""
        for _ in range(self._threads):
            self._calls.put(False)

    def _drop(self, number: int) -> None:
        with self._lock:
            job = self._jobs.pop(number, None)
        if job is not None:
            self._finish(job[1], None, ClientLeft())

    def _watch(self, loop: asyncio.AbstractEventLoop) -> None:
        """While functions wait in the queue, add threads to replace those that long functions occupy."""
        self._watching = bool(self._jobs)
        if self._watching:
            if self._not_long() < self._at_once and self._threads < self._most:
                self._add_thread()
            loop.call_later(self._patience, self._watch, loop)

    def _not_long(self) -> int:
        """Return the number of threads that no long function occupies."""
        long_ago = clock.monotonic() - self._patience
        return self._threads - sum(since < long_ago for since in list(self._busy_since.values()))

    def _add_thread(self) -> None:
        with self._lock:
            self._threads += 1
        threads.start(f"{self._name}-{self._threads}", self._work)

    def _work(self) -> None:
        me = threading.get_ident()
        while self._calls.get():
            with self._lock:
                job = self._jobs.pop(self._order.get(), None)
            if job is None:
                continue
            self._busy_since[me] = clock.monotonic()
            self._do(*job)
            del job, self._busy_since[me]
            if self._threads > self._at_once and self._replaced():
                return
        with self._lock:
            self._threads -= 1

    def _replaced(self) -> bool:
        """Return whether this thread is superfluous. If so, it is no longer counted, and ends."""
        with self._lock:
            enough = self._not_long() > self._at_once
            self._threads -= enough
            return enough

    def _do(self, work: Callable[[], T], future: asyncio.Future[T]) -> None:
        result: T | None = None
        error: BaseException | None = None
        try:
            with run_token.turn():
                result = work()
        except BaseException as raised:
            error = raised
        try:
            future.get_loop().call_soon_threadsafe(self._finish, future, result, error)
        except RuntimeError:  # the event loop is closed, so nobody waits for the result
            return

    def _finish(self, future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
        self._unfinished -= 1
        if future.cancelled():
            return
        if error is None:
            future.set_result(result)
        else:
            future.set_exception(error)
