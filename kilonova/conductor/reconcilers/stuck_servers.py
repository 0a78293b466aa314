"""Repairs servers that have a task_state, but no workflow that would clear it.

An action and its workflow are written in one transaction, so this happens only if a journal was lost or edited, or if a
workflow's failure handler was given up after many attempts. If the row changes meanwhile, or is younger than GRACE_S
seconds, the server is left alone.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import delete
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, states
from kilonova.core.server import Server
from kilonova.db.queries import reconciliation, servers
from kilonova.sql.engine import Database

GRACE_S = 60.0
_FAULT = "The operation {task} was interrupted and could not be taken up again."


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each server that has a task_state but no workflow."""
    for cell in api.cells:
        with cell.database.read() as connection:
            uuids = reconciliation.list_stuck(connection, clock.after(-GRACE_S))
        for server in servers.get_many(cell.database, uuids):
            text = f"No workflow works on server {server.uuid}, whose task_state is {server.task_state}"
            if server.task_state == "deleting":
                yield Finding(
                    server.uuid, f"{text}; it is deleted", partial(delete.resume_deletion, api, server, cell.uuid), 0
                )
            else:
                yield Finding(server.uuid, f"{text}; that ends", partial(_end_task, cell.database, server), 0)


def _end_task(database: Database, server: Server) -> bool:
    """Clear a stuck server's task_state and record a fault. A server that was being built goes to ERROR.

    The user or other reconcilers release its resources, and the reconciler of guests corrects its state.
    """
    values: dict[str, object] = {"task_state": None}
    if server.vm_state == states.BUILDING:
        values["vm_state"] = states.ERROR
    with database.write() as connection:
        if not servers.update(connection, server.uuid, values, tasks=(server.task_state,), version=server.version):
            return False
        text = _FAULT.format(task=server.task_state or "building")
        servers.add_fault(connection, server.uuid, 500, text, "", server.host)
    return True
