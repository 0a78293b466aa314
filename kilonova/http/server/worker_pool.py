"""The thread pool that runs WSGI applications with low concurrency.

CPU-bound Python threads slow each other down: two serve more requests per second than eight. So only a few requests run
concurrently, and client addresses are served round-robin. A long-running request (waiting for a lock, or building a
large list) stops counting toward the limit, and the next request gets an additional thread. A request that waits for
a compute host (`core.concurrency.host_waits`) does not even count toward the maximum number of threads.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import copy_context
from functools import partial
from itertools import count
from queue import SimpleQueue
from typing import Any, Protocol, TypeVar

from kilonova.core import clock
from kilonova.core.concurrency import host_waits, run_token, threads
from kilonova.core.concurrency.fair_queue import FairQueue

T = TypeVar("T")
_Job = tuple[Callable[[], Any], "asyncio.Future[Any]"]


class ClientDisconnected(OSError):
    """The client has closed the connection, or the server is stopping."""


class Client(Protocol):
    """The client connection on whose behalf a job runs. It calls `on_lost` when it closes."""

    address: str
    on_lost: Callable[[], None]


class WorkerPool:
    """A thread pool that runs a few jobs at a time, and adds threads while jobs are long-running.

    concurrency: the number of concurrent jobs, not counting long-running ones.
    max_threads: the maximum number of threads.
    long_after: seconds after which a job counts as long-running.
    wait_limit: admits jobs that wait for a compute host; their threads are in addition to `max_threads`.

    Threads start on demand. All methods must be called from one event loop.
    """

    def __init__(
        self,
        name: str,
        concurrency: int,
        max_threads: int,
        long_after: float,
        wait_limit: host_waits.WaitLimit | None = None,
    ) -> None:
        self._name, self._concurrency, self._max_threads, self._long_after = (
            name,
            concurrency,
            max(concurrency, max_threads),
            long_after,
        )
        self._numbers = count()
        self._jobs: dict[int, _Job] = {}  # by number, until a thread takes them or their client disconnects
        self._queue: FairQueue[int] = FairQueue()
        self._wakeups: SimpleQueue[bool] = SimpleQueue()  # True for each queued job; False stops a thread
        self._unfinished = 0
        self._lock = threading.Lock()
        self._threads = 0
        self._busy_since: dict[int, float] = {}  # by thread
        self._watching = False
        self._wait_limit = wait_limit
        self._waiting: set[int] = set()  # the threads that wait for a host
        self._context = copy_context()  # for new threads, which must not inherit a request's context

    def run(self, work: Callable[[], T], client: Client | None = None) -> asyncio.Future[T]:
        """Run a function on a worker thread, and return a future for its result.

        If the client disconnects before the function starts, it is not run and the future raises ClientDisconnected.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()
        self._unfinished += 1
        number = next(self._numbers)
        with self._lock:
            self._jobs[number] = work, future
            self._queue.put(client.address if client else "", number)
        if client:
            client.on_lost = partial(self._drop, number)
        self._wakeups.put(True)
        if self._unfinished > self._threads:
            if self._count_working_threads() < self._concurrency:
                self._add_thread()
            elif not self._watching:
                self._watching = True
                loop.call_later(self._long_after, self._watch, loop)
        return future

    def close(self) -> None:
        """Stop the threads once the queue is empty."""
        for _ in range(self._threads):
            self._wakeups.put(False)

    def _drop(self, number: int) -> None:
        with self._lock:
            job = self._jobs.pop(number, None)
        if job is not None:
            self._finish(job[1], None, ClientDisconnected())

    def _watch(self, loop: asyncio.AbstractEventLoop) -> None:
        """Add threads to replace those occupied by long-running jobs, for as long as jobs are queued."""
        self._watching = bool(self._jobs)
        if self._watching:
            may_grow = self._count_working_threads() < self._max_threads
            if may_grow and self._count_available_threads() < self._concurrency:
                self._add_thread()
            loop.call_later(self._long_after, self._watch, loop)

    @contextmanager
    def _set_aside(self, loop: asyncio.AbstractEventLoop, limit: host_waits.WaitLimit, host: str) -> Iterator[None]:
        """Let another thread take the place of the current one during the block. Raises TooManyWaiting."""
        thread_id = threading.get_ident()
        with limit.admit(host):
            self._busy_since[thread_id] = float("-inf")
            self._waiting.add(thread_id)
            with suppress(RuntimeError):  # the event loop is closed, because the server stops
                loop.call_soon_threadsafe(self._replace_waiting_thread, context=self._context.copy())
            try:
                yield
            finally:
                self._waiting.discard(thread_id)

    def _replace_waiting_thread(self) -> None:
        if self._jobs and self._count_working_threads() < self._concurrency:
            self._add_thread()

    def _count_working_threads(self) -> int:
        """Return the number of threads that do not wait for a host."""
        return self._threads - len(self._waiting)

    def _count_available_threads(self) -> int:
        """Return the number of threads that are not occupied by a long-running job."""
        cutoff = clock.monotonic() - self._long_after
        return self._threads - sum(since < cutoff for since in list(self._busy_since.values()))

    def _add_thread(self) -> None:
        with self._lock:
            self._threads += 1
        threads.start(f"{self._name}-{self._threads}", self._work)

    def _work(self) -> None:
        thread_id = threading.get_ident()
        while self._wakeups.get():
            with self._lock:
                job = self._jobs.pop(self._queue.get(), None)
            if job is None:
                continue
            self._busy_since[thread_id] = clock.monotonic()
            self._execute(*job)
            del job, self._busy_since[thread_id]
            if self._threads > self._concurrency and self._retire_if_surplus():
                return
        with self._lock:
            self._threads -= 1

    def _retire_if_surplus(self) -> bool:
        """Return whether the current thread is surplus and should exit; if so, remove it from the thread count."""
        with self._lock:
            surplus = self._count_available_threads() > self._concurrency
            self._threads -= surplus
            return surplus

    def _execute(self, work: Callable[[], T], future: asyncio.Future[T]) -> None:
        result: T | None = None
        error: BaseException | None = None
        if self._wait_limit is not None:
            host_waits.set_handler(partial(self._set_aside, future.get_loop(), self._wait_limit))
        try:
            with run_token.hold():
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
