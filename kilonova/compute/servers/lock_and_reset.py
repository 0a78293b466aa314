"""The lock, unlock and reset-state actions, which only update the database and need no workflow."""

from __future__ import annotations

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.notifications import server_changes
from kilonova.compute.servers import actions
from kilonova.compute.servers.action_start import cancel_workflows
from kilonova.compute.servers.lookup import FoundServer, ServerNotFound
from kilonova.core import states
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden
from kilonova.core.server import Server
from kilonova.db.queries import actions as records
from kilonova.db.queries import build_requests, servers


class UnlockForbidden(Forbidden):
    """The caller may not unlock a server that an administrator or another project locked."""

    code = "unlock_forbidden"
    message = "Policy doesn't allow os_compute_api:os-lock-server:unlock:unlock_override to be performed."


def _require_cell(found: FoundServer) -> tuple[Server, str]:
    """Return the server and its cell. Raises ServerNotFound if the server has no cell yet.

    The lock and reset actions respond with 404 in that case, because they never respond with 409.
    """
    if found.cell is None:
        raise ServerNotFound(server=found.server.uuid)
    return found.server, found.cell


def lock(api: ApiContext, ctx: Context, found: FoundServer, reason: str | None) -> None:
    """Lock a server. If its owner locks it a second time, nothing changes."""
    server, cell = _require_cell(found)
    is_owner = server.project_id == ctx.project_id
    if is_owner and server.locked_by is not None:
        return
    _update_lock(
        api, ctx, cell, server, "lock", {"locked_by": "owner" if is_owner else "admin", "locked_reason": reason}
    )


def unlock(api: ApiContext, ctx: Context, found: FoundServer, *, may_override: bool) -> None:
    """Unlock a server. may_override: also if an administrator or another project has locked it."""
    server, cell = _require_cell(found)
    by_owner = server.locked_by in (None, "owner") and server.project_id == ctx.project_id
    if not by_owner and not may_override:
        raise UnlockForbidden
    _update_lock(api, ctx, cell, server, "unlock", {"locked_by": None, "locked_reason": None})


def reset(api: ApiContext, ctx: Context, found: FoundServer, state: str) -> None:
    """Set a server's vm_state to active or error, clear its task_state, and cancel the workflow of that task.

    A soft-deleted server counts against quotas again. An offloaded server keeps its vm_state, because in any other
    state it could only be deleted.
    """
    server, cell = _require_cell(found)
    vm_state = states.ACTIVE if state == "active" else states.ERROR
    database, tables = api.database(cell)
    with database.write() as connection:
        servers.lock(connection, server.uuid)
        if (servers.read(connection, server.uuid) or server).vm_state == states.SHELVED_OFFLOADED:
            vm_state = states.SHELVED_OFFLOADED
        servers.update(connection, server.uuid, {"vm_state": vm_state, "task_state": None, "deleted_at": None})
        ended = cancel_workflows(connection, tables, server.uuid, actions.TASK_STATE_WORKFLOWS)
        records.record_finished(connection, server.uuid, "resetState", ctx)
    if server.vm_state == states.SOFT_DELETED or server.task_state == actions.ROWS["soft-delete"].task_state:
        with api.cells.api.write() as connection:
            build_requests.queue_delete(connection, server.uuid, queued=False)
    for workflow in ended:
        wake(api, cell, workflow, ctx)


def _update_lock(
    api: ApiContext, ctx: Context, cell: str, server: Server, action: str, values: dict[str, object]
) -> None:
    row, host = actions.ROWS[action], api.settings.host
    with api.cells.database(cell).write() as connection:
        servers.update(connection, server.uuid, values)
        records.record_finished(connection, server.uuid, action, ctx)
        records.open_event(connection, server.uuid, action, ctx.request_id, row.event, host)
        records.close_events(connection, server.uuid, action, ctx.request_id, traceback=None, details=None)
        server_changes.send(api, connection, row.notification, msgspec.structs.replace(server, **values), ctx)
