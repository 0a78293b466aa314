"""A bounded queue that a background thread processes in batches. Items are dropped and counted when it is full.

It is for notifications, scheduling decisions and similar records, which may be lost but must not slow down requests.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from kilonova.core import clock
from kilonova.core.concurrency import run_token, runtime

LOG = logging.getLogger(__name__)

T = TypeVar("T")

_WARN_EVERY: Final = 60.0  # seconds
_STOP_TIMEOUT: Final = 5.0  # seconds


class BackgroundQueue(Generic[T]):
    """A bounded queue that accepts items from any thread and processes them in batches in its own thread.

    work: processes a batch of at most `batch_size` items and returns how many succeeded.
    max_queued: the capacity, beyond which items are dropped.
    pause: seconds between batches, to limit the load.
    on_stop: a callback that the thread runs before it exits.

    drop_warning: a log message with %d for the number of dropped or failed items, logged at most once a minute.
    dropped, done: item counts since the start.
    """

    def __init__(
        self,
        name: str,
        work: Callable[[list[T]], int],
        *,
        max_queued: int,
        batch_size: int,
        drop_warning: str,
        pause: float = 0.0,
        on_stop: Callable[[], None] = lambda: None,
    ) -> None:
        self._name, self._work, self._on_stop, self._drop_warning = name, work, on_stop, drop_warning
        self._max_queued, self._batch_size, self._pause = max_queued, batch_size, pause
        self._queue: deque[T] = deque()
        self._lock = threading.Lock()
        self._stopping = self._idle = False
        self._loop = runtime.get().create_loop(name, self._process_batch)
        self._warned_at, self._unreported = float("-inf"), 0
        self.dropped = self.done = 0

    def add(self, item: T) -> bool:
        """Queue an item, or drop it and return False when the queue is full. Does not block or raise."""
        with self._lock:
            if len(self._queue) < self._max_queued and not self._stopping:
                self._queue.append(item)
                if self._idle:  # otherwise a wake-up would shorten the pause
                    self._idle = False
                    self._loop.wake()
                return True
            self._drop(1)
            return False

    def start(self) -> None:
        """Start the background thread that processes the queued items."""
        self._stopping = False
        self._loop.start()

    def stop(self) -> None:
        """Process the remaining items and stop the thread. Waits a few seconds at most."""
        with self._lock:
            self._stopping = True
        self._loop.wake()
        self._loop.join(_STOP_TIMEOUT)

    def _process_batch(self) -> float | None:
        with self._lock:
            batch = [self._queue.popleft() for _ in range(min(len(self._queue), self._batch_size))]
            self._idle = not batch and not self._stopping
            if self._idle:
                return runtime.UNTIL_WOKEN
        if not batch:
            self._on_stop()
            return None
        count, done = len(batch), 0
        try:
            with run_token.hold():
                done = self._work(batch)
        except Exception as error:  # of any kind: the next batches must still be processed
            LOG.debug("The thread %s failed", self._name, exc_info=error)
        self.done += done
        if done < count:
            with self._lock:
                self._drop(count - done)
        return 0.0 if self._stopping else self._pause

    def _drop(self, count: int) -> None:
        self.dropped += count
        self._unreported += count
        now = clock.monotonic()
        if now - self._warned_at >= _WARN_EVERY:
            LOG.warning(self._drop_warning, self._unreported)
            self._warned_at, self._unreported = now, 0
