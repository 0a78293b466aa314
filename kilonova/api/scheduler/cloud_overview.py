"""/map, /problems, /status: zones, hosts and their servers, a summary of failures, and the status of services."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.scheduler import workflow_waits
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute import cloud_overview, cloud_status
from kilonova.http.fields import Int, Param, Query, Str
from kilonova.http.operation import Op

_TEXTS = (Param(name, Str(0, 255)) for name in ("known", "zone", "search"))
_QUERY = Query((*_TEXTS, Param("offset", Int(0, 10**6)), Param("hosts", Str(0, 8000))), strict=True)


def show(req: SchedulerRequest) -> dict[str, Any]:
    """Show a map of the cloud: its zones, hosts and their servers.

    A polling client passes the map version that it already has as `known`, and gets a null map if nothing has changed.
    """
    version = cloud_overview.get_version(req.api)
    unchanged = req.query.get("known") == version
    return {"version": version, "map": None if unchanged else cloud_overview.read(req.api, _parse_selection(req.query))}


def show_problems(req: SchedulerRequest) -> dict[str, Any]:
    """Show the hosts that are down or disabled, the number of servers in ERROR, and the cells that are down."""
    return {"problems": cloud_overview.read_problems(req.api)}


def show_status(req: SchedulerRequest) -> dict[str, Any]:
    """Show the cells, the services with their versions, hosts that are down or disabled, and waiting workflows."""
    return {"status": cloud_status.read(req.api, workflow_waits.describe)}


def _parse_selection(query: dict[str, Any]) -> cloud_overview.HostSelection:
    hosts = query.get("hosts", "").split(",")
    return cloud_overview.HostSelection(
        query.get("zone", ""), query.get("search", ""), int(query.get("offset", 0)), hosts
    )


OPS: Final = (
    Op("GET", "/map", show, policy="scheduler:map", query=_QUERY),
    Op("GET", "/problems", show_problems, policy="scheduler:problems"),
    Op("GET", "/status", show_status, policy="scheduler:status"),
)
