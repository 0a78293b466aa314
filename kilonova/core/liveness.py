"""Whether a service counts as up, and the `host_status` that the API shows, both by Nova's rules."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

from kilonova.core import clock

SERVICE_VERSION: Final = 74
"""The version that our services report in the services table: that of the Nova release whose behaviour they have."""

_MISSED_REPORTS: Final = 2.5
"""Report intervals without a heartbeat after which a service is down, where `service_down_time` is too short."""


def down_after(report_interval: float, service_down_time: float) -> float:
    """Seconds without a heartbeat after which a service is down.

    That is `service_down_time`, unless the heartbeats come no more often than that: then 2.5 report intervals.
    """
    return service_down_time if report_interval < service_down_time else report_interval * _MISSED_REPORTS


def is_up(last_seen: datetime | None, now: datetime, down_time: float, *, forced_down: bool = False) -> bool:
    """Return whether the last heartbeat is at most `down_time` seconds old and the service is not forced down.

    Times in which this process was suspended or its clock jumped do not count: they would make all services seem down.
    Neither does the time in which the database took no heartbeats.
    """
    if forced_down or last_seen is None:
        return False
    return abs(now - last_seen) <= timedelta(seconds=down_time) or abs(clock.silence(last_seen)) <= down_time


def host_status(*, up: bool, disabled: bool, forced_down: bool) -> str:
    """UP, DOWN, MAINTENANCE or UNKNOWN, for the field `host_status` of servers."""
    if forced_down:
        return "DOWN"
    if disabled:
        return "MAINTENANCE"
    return "UP" if up else "UNKNOWN"
