"""Evacuation: rebuilding a server on another host because its host is down."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from kilonova.clients.images import ImageNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, evacuation_check, migration_setup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.core import ids, states
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.server import Server
from kilonova.db.queries import migrations, servers

_CHECK_WAIT_S: Final = 30.0


class EvacuationInvalid(Invalid):
    """The server's host is not known to be off, or the request's fields contradict each other."""

    code, message = "evacuation_invalid", "Instance {server} cannot be evacuated: {why}."


def evacuate(
    api: ApiContext, ctx: Context, found: FoundServer, body: Mapping[str, Any], *, forced: bool, stopped: bool
) -> str | None:
    """Start an evacuation, and return the guest's new administrator password, if any.

    body: the request's fields.
    forced: skip the scheduler's filters for the named host.
    stopped: leave the server stopped, even if it was running.
    Unless the host is forced down, the request waits for a conductor's check of that host.
    Raises EvacuationInvalid, HostNotFound, SameHostInvalid, TooManyWaiting, and the errors of `start_action`.
    """
    host, password, shared_storage = body.get("host"), body.get("adminPass"), body.get("onSharedStorage")
    server, cell = require_cell(found)
    if forced and not host:
        raise EvacuationInvalid(server=server.uuid, why="force needs a host")
    if shared_storage and password is not None:
        raise EvacuationInvalid(server=server.uuid, why="the password cannot be changed on a disk that is kept")
    migration_setup.check_destination(api, server, host)
    actions.check(api, actions.ROWS["evacuate"], server, ctx)
    if server.task_state in ("deleting", "soft-deleting"):  # a deletion must not be cancelled
        raise actions.WrongState(action="evacuate", server=server.uuid, what="task_state", value=server.task_state)
    agent = hosts.get_agent_uncached(api, server.host or "")
    if agent is not None and agent.up:
        remedy = f"When it is switched off, say so: openstack compute service set --down {server.host} nova-compute"
        raise EvacuationInvalid(
            server=server.uuid, why=f"the compute service of {server.host} is still in use. {remedy}"
        )
    if password is None and api.passwords and not shared_storage:
        password = ids.new_server_password(api.settings.password_length)
    move = Move(
        ids.new_uuid(),
        host,
        forced,
        stopped=stopped or server.vm_state == states.STOPPED,
        sealed_password=None if password is None else api.passwords.seal(password),
        root_image=find_shelved_image(api, server),
        on_shared_storage=shared_storage,
        checks_source=not evacuation_check.is_forced_down(api.cells.database(cell), server.host or ""),
    )
    (_start_and_await_check if move.checks_source else _start)(api, ctx, found, move)
    return password


def _start(api: ApiContext, ctx: Context, found: FoundServer, move: Move) -> None:
    start_action(
        api,
        ctx,
        found,
        "evacuate",
        lambda c: migration_setup.add_record(c, ctx, found.server, move, "evacuation", "accepted"),
    )


def _start_and_await_check(api: ApiContext, ctx: Context, found: FoundServer, move: Move) -> None:
    """Raise EvacuationInvalid if the check of the host soon fails. The server's status would not show that."""
    database = api.cells.database(require_cell(found)[1])

    def read_status() -> str | None:
        with database.read() as connection:
            record = migrations.get(connection, move.migration)
        return "deleted" if record is None else None if record.status == "accepted" else record.status

    with host_waits.waiting_for(found.server.host):
        _start(api, ctx, found, move)
        status = host_waits.poll(read_status, _CHECK_WAIT_S)
    fault = servers.get_faults(database, [found.uuid]).get(found.uuid) if status == "error" else None
    if fault is not None and fault.message.startswith(evacuation_check.PREFIX):
        raise EvacuationInvalid(server=found.uuid, why=fault.message.removesuffix("."))


def find_shelved_image(api: ApiContext, server: Server) -> str | None:
    """Return the shelve snapshot of a server whose host went down during an unshelve, if it still exists."""
    image = server.system_metadata.get(SHELVED_IMAGE) if server.vm_state == states.ERROR else None
    try:
        return str(api.images.show(image)["id"]) if image else None
    except ImageNotFound:
        return None
