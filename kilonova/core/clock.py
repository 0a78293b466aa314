"""The source of time for all modules. A simulation, or one of several clouds in a process, can use its own clock.

Wall-clock times are naive datetimes in UTC with microseconds, as the tables and the API have them.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from typing import Final, Protocol

from kilonova.core.clock_jumps import ClockJumpTracker

_EPOCH: Final = datetime(1970, 1, 1)


class Clock(Protocol):
    """The interface of a clock, which a simulation can implement to control time."""

    def utcnow(self) -> datetime:
        """Return the current time as a naive datetime in UTC."""
        ...

    def monotonic(self) -> float:
        """Return the seconds since an arbitrary start; the value never decreases."""
        ...

    def sleep(self, seconds: float) -> None:
        """Block for this many seconds."""
        ...


class SystemClock:
    """The `Clock` implementation that reads the operating system's time."""

    def utcnow(self) -> datetime:
        return datetime.now(UTC).replace(tzinfo=None)

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)


class _ClockState:
    """A clock, with the jumps of its wall time and the latest outage in which heartbeats could not be stored."""

    __slots__ = ("clock", "outage", "timeline")

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.outage: tuple[datetime, datetime] | None = None
        self.timeline = ClockJumpTracker(_to_timestamp(clock.utcnow()), clock.monotonic())


def _to_timestamp(moment: datetime) -> float:
    return (moment - _EPOCH).total_seconds()


_process_state = _ClockState(SystemClock())
_context_state: ContextVar[_ClockState | None] = ContextVar("clock", default=None)


def install(clock: Clock) -> Clock:
    """Set the clock of the whole process, and return the previous clock."""
    global _process_state
    previous, _process_state = _process_state, _ClockState(clock)
    return previous.clock


@contextmanager
def use(clock: Clock) -> Iterator[None]:
    """Use `clock` inside the block, and in all threads that are started in the block.

    This lets several clouds with different clocks run in one process.
    """
    token = _context_state.set(_ClockState(clock))
    try:
        yield
    finally:
        _context_state.reset(token)


def _get_state() -> _ClockState:
    return _context_state.get() or _process_state


def utcnow() -> datetime:
    """Return the current time as a naive datetime in UTC."""
    return _get_state().clock.utcnow()


def monotonic() -> float:
    """Return the seconds since an arbitrary start; the value never decreases."""
    return _get_state().clock.monotonic()


def sleep(seconds: float) -> None:
    """Block for this many seconds."""
    _get_state().clock.sleep(seconds)


def sleep_unless(interrupted: threading.Event, seconds: float) -> None:
    """Sleep for `seconds`, or until the event is set. With a simulated clock the event is ignored."""
    if type(_get_state().clock) is SystemClock:
        interrupted.wait(seconds)
    else:
        sleep(seconds)


def age(moment: datetime) -> float:
    """Return the seconds since `moment`, not counting jumps of the wall clock (`core.clock_jumps`)."""
    return _get_state().timeline.age(_to_timestamp(moment), _to_timestamp(utcnow()), monotonic())


def set_outage(period: tuple[datetime, datetime] | None) -> None:
    """Record the latest period (start, end) in which heartbeats could not be stored; None clears it."""
    _get_state().outage = period


def heartbeat_age(heartbeat: datetime) -> float:
    """Return the age of a heartbeat in seconds, not counting an outage in which heartbeats could not be stored."""
    seconds, outage = age(heartbeat), _get_state().outage
    if outage is None:
        return seconds
    return seconds - max(0.0, min(seconds, age(outage[0])) - age(outage[1]))


def mark_alive() -> None:
    """Record that the process is running now, so that `age` can exclude periods in which it was suspended.

    Call it every few seconds. It is only needed where the compute hosts are suspended together with this process, as in
    an all-in-one cloud.
    """
    _get_state().timeline.mark_alive(_to_timestamp(utcnow()), monotonic())


def after(seconds: float) -> datetime:
    """Return the wall-clock time this many seconds from now."""
    return utcnow() + timedelta(seconds=seconds)


def from_iso(text: str) -> datetime:
    """Parse an ISO 8601 time into a naive datetime in UTC.

    Raises ValueError if the text is malformed, or if the time in UTC is outside the years 1 to 9999.
    """
    parsed = datetime.fromisoformat(text)
    try:
        return parsed if parsed.tzinfo is None else parsed.astimezone(UTC).replace(tzinfo=None)
    except OverflowError as error:
        raise ValueError(str(error)) from None


def iso_z(moment: datetime | None) -> str | None:
    """Format a time as `YYYY-MM-DDTHH:MM:SSZ`, which the API uses for servers, faults and images."""
    return None if moment is None else moment.replace(microsecond=0).isoformat() + "Z"


def iso_micro(moment: datetime | None) -> str | None:
    """Format a time as `YYYY-MM-DDTHH:MM:SS.ffffff`, which the API uses except for servers, faults and images."""
    return None if moment is None else moment.isoformat(timespec="microseconds")
