"""An event that lets the main thread wait for a signal. Python runs signal handlers only in that thread."""

from __future__ import annotations

import math
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Final

_POLL_INTERVAL: Final = 1.0  # seconds


class SignalEvent:
    """An event that a signal handler may set, for one waiting thread.

    `threading.Event` would deadlock: a handler can interrupt the main thread while `wait` holds the event's lock.
    """

    def __init__(self) -> None:
        self._is_set = False
        self._wakeups: SimpleQueue[None] = SimpleQueue()  # its `put` is reentrant

    def set(self) -> None:
        """Set the event, and wake the thread that waits."""
        self._is_set = True
        self._wakeups.put(None)

    def clear(self) -> None:
        """Reset the event, so that `wait` blocks until it is set again."""
        self._is_set = False

    def is_set(self) -> bool:
        """Return whether the event is set."""
        return self._is_set

    def wait(self, seconds: float = math.inf) -> bool:
        """Wait until the event is set or `seconds` have passed, and return whether it is set.

        Polls every second, because the kernel may deliver a signal to another thread, which does not wake this thread.
        """
        while not self._is_set and seconds > 0:
            with suppress(Empty):
                self._wakeups.get(timeout=min(seconds, _POLL_INTERVAL))
                continue
            seconds -= _POLL_INTERVAL
        return self._is_set
