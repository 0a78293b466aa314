"""Lets an API request wait for a compute host without taking a thread from other requests.

The HTTP server replaces a worker thread for as long as that thread is in a `waiting_for` block, and limits the number
of such threads. On any other thread, as in a conductor or under gunicorn, the block has no effect.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import TypeVar

from kilonova.core import clock
from kilonova.core.concurrency import run_token
from kilonova.core.errors import TryAgain

T = TypeVar("T")
WaitHandler = Callable[[str], AbstractContextManager[None]]
"""Returns the context in which the current thread waits for the named host."""

_FIRST_PAUSE, _LONGEST_PAUSE = 0.005, 0.5  # seconds
_local = threading.local()  # attribute `handler`: the thread's WaitHandler, or None


class TooManyWaiting(TryAgain):
    """The request was not started, because the process has reached a limit of `WaitLimit`."""

    code, message = "too_many_waiting", "Too many requests are waiting for compute hosts; try again soon."


class WaitLimit:
    """The limit of requests that wait for hosts. Those for one host may take half of it. Thread-safe."""

    def __init__(self, total: int) -> None:
        self._total = total
        self._lock = threading.Lock()
        self._by_host: Counter[str] = Counter()

    @contextmanager
    def admit(self, host: str) -> Iterator[None]:
        """Count a request during the block. Raises TooManyWaiting."""
        with self._lock:
            if self._by_host.total() >= self._total or 2 * self._by_host[host] >= self._total:
                raise TooManyWaiting
            self._by_host[host] += 1
        try:
            yield
        finally:
            with self._lock:
                self._by_host -= Counter([host])


def set_handler(handler: WaitHandler | None) -> None:
    """Set the function that supervises the current thread's waits."""
    _local.handler = handler


@contextmanager
def waiting_for(host: str | None) -> Iterator[None]:
    """Mark a block that waits for a host. Raises TooManyWaiting, unless it is within another such block.

    A request that changes something before it waits must therefore enter the block first.
    """
    handler: WaitHandler | None = getattr(_local, "handler", None)
    with nullcontext() if handler is None else handler(host or ""):
        set_handler(None)
        try:
            yield
        finally:
            set_handler(handler)


def poll(read: Callable[[], T | None], timeout: float) -> T | None:
    """Call `read` at growing intervals until it has a result. Returns None after `timeout` seconds without one."""
    deadline, pause = clock.monotonic() + timeout, _FIRST_PAUSE
    while (remaining := deadline - clock.monotonic()) > 0:
        with run_token.release():
            clock.sleep(min(pause, remaining))
        if (result := read()) is not None:
            return result
        pause = min(_LONGEST_PAUSE, pause * 1.5)
    return None
