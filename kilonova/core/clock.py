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

from kilonova.core.clock_jumps import Timeline

_EPOCH: Final = datetime(1970, 1, 1)


class Clock(Protocol):
    """A source of time."""

    def utcnow(self) -> datetime:
        """Now, naive, in UTC."""
        ...

    def monotonic(self) -> float:
        """Seconds from an arbitrary start, never going back."""
        ...

    def sleep(self, seconds: float) -> None:
        """Block for this many seconds."""
        ...


class SystemClock:
    """The machine's clock."""

    def utcnow(self) -> datetime:
        return datetime.now(UTC).replace(tzinfo=None)

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)


class _Time:
    """A clock, and the record of its jumps and of the latest outage."""

    __slots__ = ("clock", "outage", "timeline")

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.outage: tuple[datetime, datetime] | None = None
        self.timeline = Timeline(_seconds(clock.utcnow()), clock.monotonic())


def _seconds(moment: datetime) -> float:
    return (moment - _EPOCH).total_seconds()


_of_process = _Time(SystemClock())
_of_cloud: ContextVar[_Time | None] = ContextVar("clock", default=None)


def install(clock: Clock) -> Clock:
    """Make `clock` the source of time for the whole process. Returns the one it replaces."""
    global _of_process
    previous, _of_process = _of_process, _Time(clock)
    return previous.clock


@contextmanager
def use(clock: Clock) -> Iterator[None]:
    """Take time from `clock` inside the block, and in all threads that are started in it.

    So clouds with different clocks can run in one process.
    """
    token = _of_cloud.set(_Time(clock))
    try:
        yield
    finally:
        _of_cloud.reset(token)


def _time() -> _Time:
    return _of_cloud.get() or _of_process


def utcnow() -> datetime:
    """Now, naive, in UTC."""
    return _time().clock.utcnow()


def monotonic() -> float:
    """Seconds from an arbitrary start, never going back."""
    return _time().clock.monotonic()


def sleep(seconds: float) -> None:
    """Block for this many seconds."""
    _time().clock.sleep(seconds)


def sleep_unless(interrupted: threading.Event, seconds: float) -> None:
    """`sleep`, which the event ends early. With a simulated clock it takes its whole time."""
    if type(_time().clock) is SystemClock:
        interrupted.wait(seconds)
    else:
        sleep(seconds)


def age(moment: datetime) -> float:
    """Seconds since a moment, corrected for jumps of the wall clock since then (`core.clock_jumps`)."""
    return _time().timeline.age(_seconds(moment), _seconds(utcnow()), monotonic())


def set_outage(period: tuple[datetime, datetime] | None) -> None:
    """Record the start and the end of the latest time in which no heartbeat could be stored, or forget it."""
    _time().outage = period


def silence(heartbeat: datetime) -> float:
    """Return the `age` of a heartbeat in seconds, without the outage."""
    seconds, outage = age(heartbeat), _time().outage
    if outage is None:
        return seconds
    return seconds - max(0.0, min(seconds, age(outage[0])) - age(outage[1]))


def alive() -> None:
    """Call this every few seconds, so that `age` does not count times in which the process was suspended.

    Only processes whose hosts are suspended together with them need to do so.
    """
    _time().timeline.alive(_seconds(utcnow()), monotonic())


def after(seconds: float) -> datetime:
    """Return the wall-clock time this many seconds from now."""
    return utcnow() + timedelta(seconds=seconds)


def from_iso(text: str) -> datetime:
    """Read a time in ISO 8601, as a naive datetime in UTC.

    Raises ValueError, also for a time that is in UTC before the year 1 or after 9999.
    """
    found = datetime.fromisoformat(text)
    try:
        return found if found.tzinfo is None else found.astimezone(UTC).replace(tzinfo=None)
    except OverflowError as error:
        raise ValueError(str(error)) from None


def iso_z(moment: datetime | None) -> str | None:
    """`YYYY-MM-DDTHH:MM:SSZ`, as the API shows times of servers, faults and images."""
    return None if moment is None else moment.replace(microsecond=0).isoformat() + "Z"


def raw(moment: datetime | None) -> str | None:
    """`YYYY-MM-DDTHH:MM:SS.ffffff` without a time zone, as the API shows all other times."""
    return None if moment is None else moment.isoformat(timespec="microseconds")
