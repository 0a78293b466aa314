"""Reconciler that permanently deletes soft-deleted servers after `[DEFAULT] reclaim_instance_interval` seconds."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import delete
from kilonova.conductor.reconcilers.findings import Finding, apply_objection
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock
from kilonova.db.queries import reconciliation, servers
from kilonova.workflows.evidence import removals


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a deletion task for each soft-deleted server whose reclaim interval has expired."""
    interval = api.settings.reclaim_instance_interval
    for cell in api.cells if interval > 0 else ():
        with cell.database.read() as connection:
            uuids = reconciliation.list_reclaimable(connection, clock.after(-interval))
        for server in servers.get_many(cell.database, uuids):
            text = f"Server {server.uuid} was deleted more than {interval} seconds ago and is deleted for good"
            repair = partial(delete.resume_deletion, api, server, cell.uuid)
            finding = Finding(server.uuid, text, repair, grace=0, routine=True)
            yield apply_objection(finding, removals.check_expiry(api, server))
