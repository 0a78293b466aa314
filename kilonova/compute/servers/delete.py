"""Server deletion, in any phase of the server's life.

A server that has no cell yet is deleted by deleting its build request. For a server in a cell, including cell0, the
workflow `delete` cancels all other work on the server and removes it.

If `[DEFAULT] reclaim_instance_interval` is above 0, a restorable server is only soft-deleted. The workflow
`soft_delete` powers it off, and `restore` starts it again. The reconciler `deleted_servers` deletes it when the
interval expires.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import server_changes
from kilonova.compute.servers import actions
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer, ServerNotFound, find, require_cell
from kilonova.compute.servers.storage import boot_volumes
from kilonova.core import states
from kilonova.core.context import Context
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import build_requests, servers
from kilonova.sql import deadlocks

_DELETE: Final = actions.ROWS["delete"]
_SOFT_DELETE: Final = actions.ROWS["soft-delete"]
_MAX_ATTEMPTS = 5  # other requests may change the server between the read and the claim


def delete(api: ApiContext, ctx: Context, found: FoundServer, *, forced: bool = False) -> None:
    """Delete a server. Does nothing if it is protected from deletion, or is being deleted already.

    forced: delete it immediately, even if soft delete is enabled.
    Raises ServerLocked, and ServerNotFound if another request has deleted it meanwhile.
    """
    if found.server.disable_terminate:
        return
    cell = found.cell
    if cell is None:
        actions.check(api, _DELETE, found.server, ctx)
        if _cancel_build(api, ctx, found.server, found.request.devices if found.request else ()):
            return
        mapping = build_requests.get_mapping(api.cells.api, found.server.uuid)
        if mapping is None or mapping.cell_uuid is None:
            raise ServerNotFound(server=found.server.uuid)
        cell = mapping.cell_uuid
    _delete_in_cell(api, ctx, found.server.uuid, cell, forced, found.server if found.cell else None)


def _cancel_build(api: ApiContext, ctx: Context, server: Server, devices: Iterable[BlockDevice]) -> bool:
    """Cancel a build by deleting its build request; return False if a conductor has already taken it.

    A workflow releases the server's volumes and deletes those with delete_on_termination.
    """
    with api.cells.api.write() as connection:
        if not build_requests.delete_request(connection, server.uuid):
            return False
        build_requests.delete_unscheduled(connection, server.uuid)
        boot_volumes.release_volumes_later(connection, api, ctx, server, devices, deleted=True)
    server_changes.send_cancelled_build(api, ctx, server)
    return True


def _delete_in_cell(api: ApiContext, ctx: Context, uuid: str, cell: str, forced: bool, known: Server | None) -> None:
    """Start the deletion of a server in a cell. known: its row, if this request has read it already."""
    for _ in range(_MAX_ATTEMPTS):
        server, known = known or servers.get(api.cells.database(cell), uuid), None
        if server is not None and server.task_state == states.CHANGING_CELL:
            actions.check(api, _DELETE, server, ctx)
            _release_quota(api, uuid)  # the workflow `change_cell` deletes such a server when the new cell has it
        if server is None or server.task_state == states.CHANGING_CELL:
            server, cell = require_cell(find(api, ctx, uuid))
            if server.task_state == states.CHANGING_CELL:
                return
        row = _DELETE if forced or not _can_soft_delete(api, server) else _SOFT_DELETE
        if _is_deleted(server, row):
            actions.check(api, _DELETE, server, ctx)
            return
        try:
            start_action(api, ctx, FoundServer(server, cell), row.name, before_wake=lambda: _release_quota(api, uuid))
            return
        except (actions.WrongState, servers.ChangingCell):  # another request changed the server after we read it
            continue
    raise actions.WrongState(action=_DELETE.action, server=uuid, what="task_state", value="changing")


def _can_soft_delete(api: ApiContext, server: Server) -> bool:
    """Return whether the server can be soft-deleted.

    Servers that never ran have nothing to restore, and servers on a down host cannot be powered off.
    """
    if api.settings.reclaim_instance_interval <= 0 or server.launched_at is None or server.host is None:
        return False
    agent = api.agent_of(server.host)
    return agent is not None and agent.up


def _is_deleted(server: Server, row: actions.Action) -> bool:
    """Return whether an earlier request has already started or completed the delete or soft delete `row`."""
    if row is _SOFT_DELETE and server.vm_state == states.SOFT_DELETED and server.task_state is None:
        return True
    return server.task_state in (_DELETE.task_state, row.task_state)


def _release_quota(api: ApiContext, uuid: str) -> None:
    """Remove the server from quota usage, retrying here on deadlock since the deletion is already committed."""

    def write() -> None:
        with api.cells.api.write() as connection:
            build_requests.queue_delete(connection, uuid)

    deadlocks.retry(write)


def resume_deletion(api: ApiContext, server: Server, cell: str) -> bool:
    """Start the workflow that finally removes a server which its user has already deleted.

    Used for expired soft-deleted servers, and for servers that are `deleting` without a workflow. Returns False if the
    server has changed since it was read.
    """
    ctx = Context(user_id=server.user_id, project_id=server.project_id, is_admin=True, overwrite=False)
    try:
        start_action(api, ctx, FoundServer(server, cell), _DELETE.name)
    except actions.WrongState:
        return False
    return True
