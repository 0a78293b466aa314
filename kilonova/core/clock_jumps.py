"""Computes the time elapsed since a timestamp, excluding jumps of the wall clock.

The wall clock jumps when a laptop sleeps, NTP corrects it, or the process is suspended (SIGSTOP). Nothing happens
during a jump, so it must not count as time without heartbeats or as the duration of an operation.
"""

from __future__ import annotations

import threading
from typing import Final

MIN_JUMP: Final = 2.0
"""Seconds; smaller jumps are ignored."""
SUSPENDED_AFTER: Final = 15.0
"""A gap of more seconds than this between calls of `mark_alive` means that the process was suspended."""
_MAX_JUMPS: Final = 20


class ClockJumpTracker:
    """Maps wall-clock times to running time: the seconds in which this process was running.

    Between two jumps, wall-clock time is running time plus a constant offset. A wall-clock time is mapped by the offset
    of the newest period that contains it. In the methods, `wall` is in seconds since 1970 and `monotonic` in seconds of
    the monotonic clock.
    """

    def __init__(self, wall: float, monotonic: float) -> None:
        self._lock = threading.Lock()
        self._periods = [(float("-inf"), wall - monotonic)]  # start in running time, and offset of the wall clock
        self._last_alive: float | None = None
        self._suspended = 0.0  # seconds in total

    def mark_alive(self, wall: float, monotonic: float) -> None:
        """Record that the process is running. Call it every few seconds: a longer gap counts as a suspension."""
        self._update_running_time(wall, monotonic)
        self._last_alive = monotonic

    def age(self, moment: float, wall: float, monotonic: float) -> float:
        """Return the seconds that the process has run since the wall-clock time `moment`; negative for the future."""
        end = now = self._update_running_time(wall, monotonic)
        age = wall - moment
        for start, offset in reversed(self._periods):
            then = moment - offset
            if start <= then <= end + MIN_JUMP:
                return now - then
            if then < start:
                age = min(age, now - start)  # the moment may be within the jump at the start of this period
            end = start
        return age

    def _update_running_time(self, wall: float, monotonic: float) -> float:
        """Return the seconds that the process has run, and start a new period if the wall clock has jumped."""
        with self._lock:
            if self._last_alive is not None and monotonic - self._last_alive > SUSPENDED_AFTER:
                self._suspended += monotonic - self._last_alive
                self._last_alive = monotonic
            now = monotonic - self._suspended
            if abs(wall - now - self._periods[-1][1]) >= MIN_JUMP:
                self._periods = [*self._periods[-_MAX_JUMPS:], (now, wall - now)]
            return now
