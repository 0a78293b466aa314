"""Measures for how long hosts have failed the second check, after they had responded to it.

The agent of such a host may have been stopped for hours, so its missing heartbeats say nothing about a new failure.
Like the silence, the time is that of this conductor's monotonic clock, and starts again whenever the silence does.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Final

from kilonova.core import clock
from kilonova.db.queries.host_recoveries import Recovery

WAITING: Final = ("held", "The host has responded earlier, so it must fail all checks for service_down_time.")
"""The verdict of the first check in a series of failed ones."""


def has_responded(recovery: Recovery) -> bool:
    """Return whether the host has responded to any check of a recovery."""
    return bool(recovery.responds) or _get_series(recovery) is not None


def _get_series(recovery: Recovery) -> datetime | None:
    """Return a value that changes with each response and each new series of failed checks, whichever conductor's."""
    times = (each.time for each in recovery.events[::-1] if each.status == "responding" or each.reason == WAITING[1])
    return next(times, None)


class FailedChecks:
    """The time since which this conductor has seen each recovery in the same series of failed checks."""

    def __init__(self) -> None:
        self._since: dict[tuple[str, datetime | None], float] = {}

    def advance(self, checked: Iterable[Recovery]) -> None:
        """Take a reading of the recoveries whose hosts this conductor checks. The time of all others starts again."""
        failing = ((each.uuid, _get_series(each)) for each in checked if each.responds is False)
        self._since = {key: self._since.get(key, clock.monotonic()) for key in failing}

    def get_duration(self, recovery: Recovery) -> float:
        """Return the seconds for which the host of a recovery has failed every check."""
        now = clock.monotonic()
        return now - self._since.get((recovery.uuid, _get_series(recovery)), now)
