"""How many hours the servers of each project ran in a period, and how much of their flavors' resources that is."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.db.queries import server_usage
from kilonova.db.queries.server_usage import Marker, RanServer

_FORMATS = ("%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M:%S.%f", "%Y-%m-%d %H:%M:%S.%f")


class UsageTimeInvalid(Invalid):
    """The start or the end of the period has another form than the three that are allowed."""

    code, message = "usage_time_invalid", "Invalid {name}: '{value}' is no time like 2026-01-31T12:00:00."


class PeriodInvalid(Invalid):
    """The period ends before it starts."""

    code, message = "period_invalid", "Invalid start time. The start time cannot occur after the end time."


class UsageMarkerNotFound(Invalid):
    """The marker is no server of which the caller may see the usage."""

    code, message = "marker_not_found", "marker [{marker}] not found"


@dataclass(frozen=True, slots=True)
class Period:
    """A span of time. now: the time of the request, which is not before the end."""

    start: datetime
    end: datetime
    now: datetime


@dataclass(frozen=True, slots=True)
class ServerUsage:
    """A server in a period."""

    server: RanServer
    period: Period

    @property
    def hours(self) -> float:
        """How long the server ran in the period."""
        start = max(self.server.launched_at, self.period.start)
        end = min(self.server.terminated_at or self.period.end, self.period.end)
        return max(0.0, (end - start).total_seconds() / 3600)

    @property
    def uptime(self) -> int:
        """Seconds from the server's launch to its deletion, or until now."""
        return int(((self.server.terminated_at or self.period.now) - self.server.launched_at).total_seconds())

    @property
    def local_gb(self) -> int:
        """The size of the disks that the flavor gives."""
        return self.server.root_gb + self.server.ephemeral_gb


@dataclass(frozen=True, slots=True)
class ProjectUsage:
    """The servers of a project that ran in a period."""

    project_id: str
    period: Period
    servers: list[ServerUsage]

    def total(self, amount: Callable[[ServerUsage], float]) -> float:
        """Return the sum over the servers of the amount times its hours."""
        return sum(amount(usage) * usage.hours for usage in self.servers)


def period_of(start: str | None, end: str | None) -> Period:
    """Read a period. A missing time is the current one, and an end in the future too.

    Raises UsageTimeInvalid, PeriodInvalid.
    """
    now = clock.utcnow()
    first = now if start is None else _time("start", start)
    last = now if end is None else _time("end", end)
    if first > last or (first == last and (start, end) != (None, None)):
        raise PeriodInvalid
    return Period(first, min(last, now), now)


def _time(name: str, text: str) -> datetime:
    for form in _FORMATS:
        try:
            return datetime.strptime(text, form)
        except ValueError:
            continue
    raise UsageTimeInvalid(name=name, value=text)


def of_servers(
    api: ApiContext, period: Period, project: str | None, marker: str | None, limit: int
) -> list[ServerUsage]:
    """Up to `limit` servers that ran in the period, after the marker, oldest first. project: None for all projects.

    Raises UsageMarkerNotFound.
    """
    after = None if marker is None else _position(api, marker, project)
    found: list[RanServer] = []
    for _, servers in read_each(
        api,
        lambda connection: server_usage.ran_between(connection, period.start, period.end, project, after, limit),
    ):
        found += servers or ()
    found.sort(key=lambda server: (server.created_at, server.uuid))
    return [ServerUsage(server, period) for server in found[:limit]]


def _position(api: ApiContext, marker: str, project: str | None) -> Marker:
    for _, found in read_each(api, lambda connection: server_usage.marker(connection, marker, project)):
        if found is not None:
            return found
    raise UsageMarkerNotFound(marker=marker)


def by_project(usages: Iterable[ServerUsage]) -> list[ProjectUsage]:
    """Return the usage of each project."""
    found: dict[str, ProjectUsage] = {}
    for usage in usages:
        project = usage.server.project_id
        found.setdefault(project, ProjectUsage(project, usage.period, [])).servers.append(usage)
    return list(found.values())
