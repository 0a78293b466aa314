"""Timers whose callbacks run in one thread. Callbacks must be quick, and leave long work to a thread pool."""

from __future__ import annotations

import heapq
import itertools
import logging
import threading
from collections.abc import Callable
from typing import Any, Protocol

from kilonova.core import clock
from kilonova.core.concurrency import runtime

LOG = logging.getLogger(__name__)


class Timer:
    """A function to call at the time `due`. Cancelling it twice, or after the call, has no effect."""

    __slots__ = ("_heap", "arguments", "due", "function")

    def __init__(
        self, heap: TimerHeap, due: float, function: Callable[..., object], arguments: tuple[Any, ...]
    ) -> None:
        self._heap, self.due, self.arguments = heap, due, arguments
        self.function: Callable[..., object] | None = function

    def cancel(self) -> None:
        if self.function is not None:
            self.function, self.arguments = None, ()
            self._heap.count_cancelled()


class Timers(Protocol):
    """A scheduler of delayed calls. The engine uses a `TimerThread`; simulations use a virtual clock."""

    def after(self, seconds: float, function: Callable[..., object], *arguments: Any) -> Timer: ...

    def close(self) -> None: ...


class TimerHeap:
    """Timers ordered by due time, in seconds of `clock.monotonic`. Cancelled ones are removed in batches."""

    def __init__(self) -> None:
        self._items: list[tuple[float, int, Timer]] = []
        self._order = itertools.count()
        self._cancelled = 0
        self.lock = threading.Lock()

    def push(self, due: float, function: Callable[..., object], arguments: tuple[Any, ...]) -> tuple[Timer, bool]:
        """Add a timer. Returns it, and whether it is due before all others."""
        timer = Timer(self, due, function, arguments)
        with self.lock:
            heapq.heappush(self._items, (due, next(self._order), timer))
            return timer, self._items[0][2] is timer

    def count_cancelled(self) -> None:
        """Count a cancelled timer, and purge the cancelled timers once they are over 1000 and over half of the heap."""
        with self.lock:
            self._cancelled += 1
            if self._cancelled > 1000 and self._cancelled * 2 > len(self._items):
                self._items = [item for item in self._items if item[2].function is not None]
                heapq.heapify(self._items)
                self._cancelled = 0

    def pop(self, now: float) -> list[tuple[Callable[..., object], tuple[Any, ...]]]:
        """Remove the timers that are due, and return their functions with the arguments, in order."""
        calls = []
        with self.lock:
            while self._items and (self._items[0][0] <= now or self._items[0][2].function is None):
                timer = heapq.heappop(self._items)[2]
                if timer.function is None:
                    self._cancelled = max(0, self._cancelled - 1)
                else:
                    calls.append((timer.function, timer.arguments))
                    timer.function = None
        return calls

    def next_due(self) -> float | None:
        """Return the due time of the first timer."""
        with self.lock:
            return self._items[0][0] if self._items else None

    def __len__(self) -> int:
        return len(self._items)


class TimerThread:
    """A thread that runs timers. It is started when the first timer is added."""

    def __init__(self, name: str = "timers") -> None:
        self._heap = TimerHeap()
        self._loop = runtime.get().create_loop(name, self._run_due)
        self._started = self._closed = False

    def after(self, seconds: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function(*arguments)` in the timer thread after `seconds`."""
        timer, first = self._heap.push(clock.monotonic() + max(0.0, seconds), function, arguments)
        if first:
            with self._heap.lock:
                if not self._started and not self._closed:
                    self._loop.start()
                    self._started = True
            self._loop.wake()
        return timer

    def close(self) -> None:
        """Stop the thread. Timers that are not due yet are never run."""
        self._closed = True
        self._loop.wake()
        self._loop.join(5.0)

    def _run_due(self) -> float | None:
        if self._closed:
            return None
        for function, arguments in self._heap.pop(clock.monotonic()):
            try:
                function(*arguments)
            except Exception:
                LOG.exception("a timer's function failed")
        due = self._heap.next_due()
        return runtime.UNTIL_WOKEN if due is None else max(0.0, due - clock.monotonic())
