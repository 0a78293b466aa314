"""/map, /problems, /status: zones, hosts and their servers, a summary of failures, and the status of services."""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import takewhile
from typing import Any, Final

from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.api.scheduler.server_timeline import WAIT_LABELS
from kilonova.compute import cloud_overview, cloud_status
from kilonova.compute.cloud_status import WaitingWorkflow
from kilonova.core import clock
from kilonova.http.fields import Int, Param, Query, Str
from kilonova.http.operation import Op
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.step import AWAITED_HOST, COMMAND
from kilonova.workflows.engine.stored_steps import get_step_name
from kilonova.workflows.engine.timeline import CLEANUP, POLLING
from kilonova.workflows.server_timeline import to_milliseconds

_TEXTS = (Param(name, Str(0, 255)) for name in ("known", "zone", "search"))
_QUERY = Query((*_TEXTS, Param("offset", Int(0, 10**6)), Param("hosts", Str(0, 8000))), strict=True)
_BATCHES: Final = ("move_batch", "recover_host")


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
    return {"status": cloud_status.read(req.api, describe_workflow)}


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


def describe_workflow(row: WaitingWorkflow) -> dict[str, Any]:
    """Return a workflow's step, what it waits for and since when, and the error after which it waits to retry."""
    try:
        log = state_machine.decode(row.log)
    except state_machine.JournalNewer:
        log = None
    waits_for, milliseconds, error = _find_wait(row, log)
    since = datetime.fromtimestamp(milliseconds / 1000, UTC).replace(tzinfo=None)
    return {
        "step": row.name if log is None else CLEANUP if log.end else get_step_name(row.name, row.step, log),
        "waits_for": waits_for,
        "since": clock.iso_z(since),
        "seconds": max(0, int((clock.utcnow() - since).total_seconds())),
        "error": error,
    }


def _find_wait(row: WaitingWorkflow, log: state_machine.Log | None) -> tuple[str, int, str | None]:
    changed = to_milliseconds(row.updated_at)
    if row.state == "held":
        return "its API request", changed, None
    if not row.has_conductor:
        return cloud_status.NO_CONDUCTOR, changed, None
    if log is None:
        return "unknown: a newer release runs it", changed, None
    if log.activity.waits:
        event, since = log.activity.waits[-1]
        if event == POLLING and row.name in _BATCHES:
            return "its moves or an operator", since, None
        if event == AWAITED_HOST and log.waits:
            return f"evidence from host {log.waits[0][1]}", since, None
        host = log.activity.host if event == COMMAND else ""
        return f"host {host}" if host else WAIT_LABELS.get(event, event), since, None
    if tries := list(takewhile(lambda period: period.result == "retried", reversed(log.timeline))):
        return "a retry", tries[-1].start, tries[0].failure.text if tries[0].failure else None
    return "its next step", changed, None
