"""Reconciler that enforces the options `instance_build_timeout`, `reboot_timeout` and `rescue_timeout`.

After its timeout a build ends in ERROR with a fault, a soft reboot becomes a hard reboot, and a rescue is ended.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers.action_start import cancel_workflows, start_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.server import Server
from kilonova.db.queries import reconciliation, servers


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each server whose build, reboot or rescue has timed out."""
    settings = api.settings
    for cell in api.cells:
        yield from _find_timed_out(
            api, cell, settings.instance_build_timeout, reconciliation.list_building_since, "was not built", _fail_build
        )
        reboot = partial(_start_action, "reboot-hard")
        yield from _find_timed_out(
            api, cell, settings.reboot_timeout, reconciliation.list_rebooting_since, "did not reboot", reboot
        )
        unrescue = partial(_start_action, "unrescue")
        yield from _find_timed_out(
            api, cell, settings.rescue_timeout, reconciliation.list_rescued_since, "was in rescue", unrescue
        )


def _find_timed_out(
    api: ApiContext,
    cell: Cell,
    seconds: int,
    query: reconciliation.OverdueQuery,
    description: str,
    end: Callable[[ApiContext, Cell, Server, int], bool],
) -> Iterator[Finding]:
    if not seconds:
        return
    with cell.database.read() as connection:
        uuids = query(connection, clock.after(-seconds))
    for server in servers.get_many(cell.database, uuids):
        text = f"Server {server.uuid} {description} for {seconds} seconds; that ends"
        yield Finding(
            f"{description} {server.uuid}", text, partial(end, api, cell, server, seconds), grace=0, routine=True
        )


def _fail_build(api: ApiContext, cell: Cell, server: Server, seconds: int) -> bool:
    """Set the server to ERROR and cancel its build, which then releases everything that it has created."""
    database, tables = api.database(cell.uuid)
    values = {"vm_state": states.ERROR, "task_state": None, "power_state": states.NOSTATE}
    with database.write() as connection:
        if not servers.update(connection, server.uuid, values, states=(states.BUILDING,), version=server.version):
            return False
        text = f"The server was not built within {seconds} seconds."
        servers.add_fault(connection, server.uuid, 500, text, "", server.host)
        cancelled = cancel_workflows(connection, tables, server.uuid, None)
    for workflow in cancelled:
        wake(api, cell.uuid, workflow, get_owner_context(server))
    return True


def _start_action(action: str, api: ApiContext, cell: Cell, server: Server, _seconds: int) -> bool:
    """Begin an action on the server, unless it has changed meanwhile."""
    try:
        start_action(api, get_owner_context(server), FoundServer(server, cell.uuid), action)
    except Conflict:
        return False
    return True


def get_owner_context(server: Server) -> Context:
    """Return an admin context with the server owner's ids, with which a reconciler can act even on a locked server."""
    return Context(user_id=server.user_id, project_id=server.project_id, is_admin=True, overwrite=False)
