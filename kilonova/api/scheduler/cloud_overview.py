"""/map, /problems: zones, hosts and their servers in one document, and a summary of failures."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute import cloud_overview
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


def _parse_selection(query: dict[str, Any]) -> cloud_overview.HostSelection:
    hosts = query.get("hosts", "").split(",")
    return cloud_overview.HostSelection(
        query.get("zone", ""), query.get("search", ""), int(query.get("offset", 0)), hosts
    )


OPS: Final = (
    Op("GET", "/map", show, policy="scheduler:map", query=_QUERY),
    Op("GET", "/problems", show_problems, policy="scheduler:problems"),
)
