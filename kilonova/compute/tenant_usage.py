"""Usage reports for os-simple-tenant-usage: server hours and resource hours of each project in a period."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import datetime

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each, search_cells
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.db.queries import server_usage
from kilonova.db.queries.server_usage import LaunchedServer, Marker

_FORMATS = ("%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M:%S.%f", "%Y-%m-%d %H:%M:%S.%f")


class UsageTimeInvalid(Invalid):
    """The period's start or end is not in one of the three accepted time formats."""

    code, message = "usage_time_invalid", "Invalid {name}: '{value}' is no time like 2026-01-31T12:00:00."


class PeriodInvalid(Invalid):
    """The period ends before it starts."""

    code, message = "period_invalid", "Invalid start time. The start time cannot occur after the end time."


class UsageMarkerNotFound(Invalid):
    """The pagination marker is not a server whose usage the caller may see."""

    code, message = "marker_not_found", "marker [{marker}] not found"


@dataclass(frozen=True, slots=True)
class Period:
    """A usage reporting period. now: the time of the request, which is never before `end`."""

    start: datetime
    end: datetime
    now: datetime


@dataclass(frozen=True, slots=True)
class ServerUsage:
    """The usage of one server during a reporting period."""

    server: LaunchedServer
    period: Period

    @property
    def hours(self) -> float:
        """The hours that the server ran during the period."""
        start = max(self.server.launched_at, self.period.start)
        end = min(self.server.terminated_at or self.period.end, self.period.end)
        return max(0.0, (end - start).total_seconds() / 3600)

    @property
    def uptime(self) -> int:
        """Seconds from the server's launch to its deletion, or until now."""
        return int(((self.server.terminated_at or self.period.now) - self.server.launched_at).total_seconds())

    @property
    def local_gb(self) -> int:
        """The total size of the server's root and ephemeral disks, in GiB."""
        return self.server.root_gb + self.server.ephemeral_gb


@dataclass(frozen=True, slots=True)
class ProjectUsage:
    """The servers of a project that ran in a period."""

    project_id: str
    period: Period
    servers: list[ServerUsage]

    def sum_resource_hours(self, amount: Callable[[ServerUsage], float]) -> float:
        """Return the project's resource hours: the sum of `amount(server)` times each server's hours."""
        return sum(amount(usage) * usage.hours for usage in self.servers)


def parse_period(start: str | None, end: str | None) -> Period:
    """Parse a reporting period. A missing time defaults to now, and a future end is capped at now.

    Raises UsageTimeInvalid and PeriodInvalid.
    """
    now = clock.utcnow()
    first = now if start is None else _parse_time("start", start)
    last = now if end is None else _parse_time("end", end)
    if first > last or (first == last and (start, end) != (None, None)):
        raise PeriodInvalid
    return Period(first, min(last, now), now)


def _parse_time(name: str, text: str) -> datetime:
    for form in _FORMATS:
        try:
            return datetime.strptime(text, form)
        except ValueError:
            continue
    raise UsageTimeInvalid(name=name, value=text)


def list_server_usages(
    api: ApiContext, period: Period, project: str | None, marker: str | None, limit: int
) -> list[ServerUsage]:
    """Return a page of the usage of servers that ran in the period, oldest first.

    project: None for all projects. Raises UsageMarkerNotFound.
    """
    after = None if marker is None else _find_marker(api, marker, project)
    merged: list[LaunchedServer] = []
    for _, servers in read_each(
        api,
        lambda connection: server_usage.list_active_between(
            connection, period.start, period.end, project, after, limit
        ),
    ):
        merged += servers or ()
    merged.sort(key=lambda server: (server.created_at, server.uuid))
    return [ServerUsage(server, period) for server in merged[:limit]]


def _find_marker(api: ApiContext, marker: str, project: str | None) -> Marker:
    for _, position in search_cells(api, lambda connection: server_usage.find_marker(connection, marker, project)):
        if position is not None:
            return position
    raise UsageMarkerNotFound(marker=marker)


def group_by_project(usages: Iterable[ServerUsage]) -> list[ProjectUsage]:
    """Group server usages by project."""
    projects: dict[str, ProjectUsage] = {}
    for usage in usages:
        project = usage.server.project_id
        projects.setdefault(project, ProjectUsage(project, usage.period, [])).servers.append(usage)
    return list(projects.values())
