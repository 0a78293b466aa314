"""Repairs servers whose creation stopped before a cell took them over.

A `boot` workflow hands each server over to a cell, and puts servers that find no host into cell0, also when it fails.
If even that was abandoned after many attempts, because a database was unreachable, three things can remain:

- A build on hold in the cell that the server is mapped to: it is released.
- A build on hold in another cell: it is deleted with the server's row.
- A build request without a `boot`: a new `boot` puts the server into cell0 with a fault, so that its user can see what
  happened and delete it.

Nothing that is younger than GRACE_S seconds is changed.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.cells import group_hosts
from kilonova.cells.cell_databases import API
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers.create import BootParams
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.db.queries import block_devices, build_requests, reconciliation, servers
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow

GRACE_S = 60.0
_FAULT = "The request was lost before a host was found for it."


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a repair for each paused build and each build request that no `boot` workflow is handling.

    The `boot` workflows are read last. So a build or request that was created during the check is not mistaken for an
    abandoned one.
    """
    held: list[tuple[str, str, str]] = []
    for cell in api.cells:
        with cell.database.read() as connection:
            held += [
                (cell.uuid, *build) for build in reconciliation.list_held_workflows(connection, clock.after(-GRACE_S))
            ]
    with api.cells.api.read() as connection:
        old = reconciliation.list_old_build_requests(connection, clock.after(-GRACE_S))
        booting = reconciliation.list_booting(connection)
    for cell_uuid, workflow, server in held:
        if server not in booting:
            text = f"The build {workflow} of server {server} is still held; it goes on, unless it is in the wrong cell"
            yield Finding(f"held {server}", text, partial(_end_hold, api, cell_uuid, workflow, server), 0)
    for server in old:
        if (
            server not in booting
            and (request := build_requests.get(api.cells.api, server))
            and not request.server.owner
        ):
            text = f"No workflow attends to the request for server {server}; it goes to cell0"
            yield Finding(f"lost {server}", text, partial(_put_into_cell0, api, server), 0)


def _end_hold(api: ApiContext, cell: str, workflow: str, server: str) -> bool:
    mapping = build_requests.get_mapping(api.cells.api, server)
    database, tables = api.database(cell)
    if mapping is not None and mapping.cell_uuid == cell:
        with database.write() as connection:
            released = journal.release(connection, tables, workflow)
        wake(api, cell, workflow, Context(overwrite=False))
        return released
    with database.write() as connection:
        if not journal.discard(connection, tables, workflow):
            return False
        servers.mark_deleted(connection, server, clock.utcnow())
        block_devices.delete_for_server(connection, server)
    return True


def _put_into_cell0(api: ApiContext, server: str) -> bool:
    request = build_requests.get(api.cells.api, server)
    if request is None:
        return False
    ctx = Context(user_id=request.server.user_id, project_id=request.server.project_id, overwrite=False)
    api.placement.delete_allocations(server)
    group_hosts.release(api.cells.api, [server])
    params = BootParams((server,), fault={"code": 500, "text": _FAULT})
    new = NewWorkflow(ids.derived_uuid(server, "lost"), "boot", server, params, ctx.to_message())
    database, tables = api.database(API)
    with database.write() as connection:
        inserted = journal.insert(connection, tables, new)
    if inserted:
        wake(api, API, new.id, ctx)
    return inserted
