"""Tells a workflow whether an outage may be why no host was found, so that it can wait and ask again."""

from __future__ import annotations

from kilonova.core.scheduling.errors import NoValidHost
from kilonova.scheduler import host_state
from kilonova.scheduler.host_state import HostActivity
from kilonova.scheduler.pipeline_stages import get_destination_cell
from kilonova.scheduler.request import Request


def add_outage(error: NoValidHost, request: Request, activity: HostActivity) -> NoValidHost:
    """Return a request's error with these further details.

    cell_missing: the database of a cell that the request may use cannot be read.
    heartbeats_missing: an enabled host is down only because it has no recent heartbeat.
    cell_silent: that holds for all enabled hosts of a cell, as it does for a moment after an outage of its database.
    """
    snapshot, is_alive = request.snapshot, host_state.liveness(request.snapshot, activity)
    enabled = [row for row in snapshot.hosts.values() if not (row.service_disabled or row.forced_down)]
    alive, cells = [row for row in enabled if is_alive(row)], {row.cell_uuid for row in snapshot.hosts.values()}
    if is_missing := snapshot.lacks_cell and get_destination_cell(request.spec) not in cells:
        reason = f"{error.details['reason']} A part of the cloud does not answer."
        error = NoValidHost(**error.details | {"reason": reason})
    error.details.update(
        cell_missing=is_missing,
        heartbeats_missing=len(alive) < len(enabled),
        cell_silent={row.cell_uuid for row in alive} != {row.cell_uuid for row in enabled},
    )
    return error
