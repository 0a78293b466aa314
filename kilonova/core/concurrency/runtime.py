"""The source of executors and background loops for all components: threads, unless a test steps the work itself.

Like `core.clock`, it is chosen by whoever assembles a cloud, and inherited by the threads of that cloud.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, Protocol

from kilonova.core.concurrency import threads
from kilonova.core.concurrency.pool import Executor, Pool

UNTIL_WOKEN: Final = math.inf

Step = Callable[[], float | None]
"""One iteration of a loop. Returns the seconds until the next one, or None to end the loop."""


class Loop(Protocol):
    """A function that is called repeatedly in the background."""

    def start(self) -> None:
        """Begin with the first iteration. Raises RuntimeError if the system cannot create a thread."""

    def wake(self) -> None:
        """End the current pause, or skip the next one."""

    def join(self, seconds: float | None = None) -> None:
        """Wait until the loop has ended, unless it was not started or is the caller."""


class Runtime(Protocol):
    """The interface for running work in the background."""

    def create_pool(self, name: str, size: int = 8, *, service: str | None = None) -> Executor:
        """Create an executor for up to `size` functions at a time. service: its name in log lines."""

    def create_loop(self, name: str, step: Step) -> Loop:
        """Create a loop without starting it."""

    def wait(self, event: threading.Event, seconds: float) -> bool:
        """Wait for an event that background work sets. Returns False on a timeout."""


class _LoopThread:
    def __init__(self, name: str, step: Step) -> None:
        self._name, self._step, self._woken = name, step, threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        self._thread = threads.start(self._name, self._run)

    def wake(self) -> None:
        self._woken.set()

    def join(self, seconds: float | None = None) -> None:
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join(seconds)

    def _run(self) -> None:
        while (seconds := self._step()) is not None:
            self._woken.wait(min(seconds, threading.TIMEOUT_MAX))
            self._woken.clear()


class _Threads:
    create_pool, create_loop = Pool, _LoopThread

    def wait(self, event: threading.Event, seconds: float) -> bool:
        return event.wait(seconds)


_THREADS: Final[Runtime] = _Threads()
_current: ContextVar[Runtime] = ContextVar("runtime", default=_THREADS)


def get() -> Runtime:
    """Return the current runtime."""
    return _current.get()


@contextmanager
def use(runtime: Runtime) -> Iterator[None]:
    """Give this runtime to the components that are created in the block."""
    token = _current.set(runtime)
    try:
        yield
    finally:
        _current.reset(token)


def start(name: str, step: Step) -> Loop:
    """Create and start a loop. A function that returns None runs once."""
    loop = get().create_loop(name, step)
    loop.start()
    return loop
