"""Nova's rules for whether a service is up, and for the `host_status` field of servers."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

from kilonova.core import clock

SERVICE_VERSION: Final = 74
"""The version that our services report in the services table: that of the Nova release whose behaviour they have."""

_MISSED_REPORTS: Final = 2.5
"""Report intervals without a heartbeat after which a service is down, where `service_down_time` is too short."""


def get_down_time(report_interval: float, service_down_time: float) -> float:
    """Return the seconds without a heartbeat after which a service counts as down.

    This is `service_down_time`, or 2.5 report intervals if `report_interval` is not shorter than `service_down_time`.
    """
    return service_down_time if report_interval < service_down_time else report_interval * _MISSED_REPORTS


def is_up(last_seen: datetime | None, now: datetime, down_time: float, *, forced_down: bool = False) -> bool:
    """Return whether the last heartbeat is at most `down_time` seconds old and the service is not forced down.

    Periods in which this process was suspended, its clock jumped, or the database could not store heartbeats do not
    count: they would make all services seem down.
    """
    if forced_down or last_seen is None:
        return False
    return abs(now - last_seen) <= timedelta(seconds=down_time) or abs(clock.heartbeat_age(last_seen)) <= down_time


def host_status(*, up: bool, disabled: bool, forced_down: bool) -> str:
    """Return the `host_status` field of a server: UP, DOWN, MAINTENANCE or UNKNOWN."""
    if forced_down:
        return "DOWN"
    if disabled:
        return "MAINTENANCE"
    return "UP" if up else "UNKNOWN"


def describe_way_out(host: str) -> str:
    """Return the sentence that tells an operator how to end the wait for a silent host."""
    return f"Start its agent, or switch it off and run: openstack compute service set --down {host} nova-compute"
