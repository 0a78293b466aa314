"""A thread pool that starts its threads on demand."""

from __future__ import annotations

import logging
import threading
from collections import Counter
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, Final, Protocol
from weakref import WeakSet

from kilonova.core import clock
from kilonova.core.concurrency import run_token, threads
from kilonova.core.context import preserved
from kilonova.core.errors import Unavailable

LOG = logging.getLogger(__name__)

_Task = tuple[Callable[..., object], tuple[Any, ...]]

failures: Final[Counter[str]] = Counter()
"""Number of tasks that ended with an exception, by pool name, since the start of the process."""
_pools: Final[WeakSet[Pool]] = WeakSet()
_pools_lock: Final = threading.Lock()


class PoolClosed(Unavailable, RuntimeError):
    """A task was submitted during shutdown. This is harmless: stored workflows resume at the next start."""

    code, message = "pool_closed", "The service is stopping: pool {name} is closed."


class Executor(Protocol):
    """The interface for running functions asynchronously. Simulations implement it to control their timing."""

    def submit(self, function: Callable[..., object], *arguments: Any) -> None: ...

    def close(self, seconds: float = 5.0) -> None: ...


def list_stuck(seconds: float) -> set[str]:
    """Return the names of this process's pools in which work waits, and none has begun for `seconds`."""
    with _pools_lock:
        pools = list(_pools)
    since = clock.monotonic() - seconds
    return {pool._name for pool in pools if pool._idle < 0 and pool._began_at < since and not pool._closed}


class Pool:
    """Up to `size` daemon threads with a common queue. Exceptions of the functions are logged and counted.

    service: name of the service in the threads' log lines; by default the process's.
    """

    def __init__(self, name: str, size: int = 8, *, service: str | None = None) -> None:
        self._name, self._size, self._service = name, size, service
        self._queue: SimpleQueue[_Task | None] = SimpleQueue()
        self._lock = threading.Lock()
        self._threads: list[threading.Thread] = []
        self._idle = 0
        self._closed = False
        self._began_at = clock.monotonic()
        with _pools_lock:
            _pools.add(self)

    def submit(self, function: Callable[..., object], *arguments: Any) -> None:
        """Run `function(*arguments)` in a thread of the pool. Raises PoolClosed if the pool is closed."""
        with self._lock:
            if self._closed:
                raise PoolClosed(name=self._name)
            if self._idle > 0 or len(self._threads) >= self._size or not self._grow():
                self._idle -= 1
            self._queue.put((function, arguments))

    def _grow(self) -> bool:
        """Start one more thread; return False if the system refuses.

        Raises RuntimeError instead if the pool has no thread at all.
        """
        try:
            self._threads.append(threads.start(f"{self._name}-{len(self._threads)}", self._work))
        except RuntimeError:
            if not self._threads:
                raise
            return False
        return True

    def close(self, seconds: float = 5.0) -> None:
        """Reject new tasks, and wait up to `seconds` per thread for the queued and running tasks."""
        with self._lock:
            self._closed = True
            running = list(self._threads)
        for _ in running:
            self._queue.put(None)
        for thread in running:
            if thread is not threading.current_thread():
                thread.join(seconds)

    def _work(self) -> None:
        threads.local.service = self._service
        while (task := self._queue.get()) is not None:
            function, arguments = task
            self._began_at = clock.monotonic()
            try:
                with preserved(), run_token.hold():
                    function(*arguments)
            except PoolClosed as error:
                LOG.info("Work in pool %s was left unfinished: %s", self._name, error.text)
            except BaseException:  # a SystemExit must not end the thread either
                failures[self._name] += 1
                LOG.exception("work in pool %s failed", self._name)
            finally:
                with self._lock:
                    self._idle += 1
