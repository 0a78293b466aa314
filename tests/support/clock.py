"""The adjustable clock of all tests."""

import time
from datetime import timedelta

from kilonova.core import clock


class AdjustableClock:
    """A clock that moves when a test changes `seconds`, or the product sleeps. It continues the current clock.

    start: another wall time, at which its monotonic time is 0. Changing the attribute makes the wall time jump.
    tick: seconds that each reading takes, so that no two are equal.
    running: real time passes on it too.
    """

    def __init__(self, start=None, *, seconds=0.0, tick=0.0, running=False):
        self.start, self._origin = (start, 0.0) if start else (clock.utcnow(), clock.monotonic())
        self.seconds, self._tick, self._running_since = seconds, tick, running and time.monotonic()

    def utcnow(self):
        return self.start + timedelta(seconds=self._get_elapsed())

    def monotonic(self):
        return self._origin + self._get_elapsed()

    def sleep(self, seconds):
        if self._running_since:
            time.sleep(seconds)
        else:
            self.seconds += seconds

    def _get_elapsed(self):
        self.seconds += self._tick
        return self.seconds + (self._running_since and time.monotonic() - self._running_since)
