"""Evacuation: rebuilding a server on another host because its host is down."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.clients.images import ImageNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, migration_setup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.server import Server


class EvacuationInvalid(Invalid):
    """The server's host is not down, or the request's fields contradict each other."""

    code, message = "evacuation_invalid", "Instance {server} cannot be evacuated: {why}."


def evacuate(
    api: ApiContext, ctx: Context, found: FoundServer, body: Mapping[str, Any], *, forced: bool, stopped: bool
) -> str | None:
    """Start an evacuation, and return the guest's new administrator password, if any.

    body: the request's fields.
    forced: skip the scheduler's filters for the named host.
    stopped: leave the server stopped, even if it was running.
    Raises EvacuationInvalid, HostNotFound, SameHostInvalid, and the errors of `start_action`.
    """
    host, password, shared_storage = body.get("host"), body.get("adminPass"), body.get("onSharedStorage")
    server, _ = require_cell(found)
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
    )
    start_action(
        api,
        ctx,
        found,
        "evacuate",
        lambda c: migration_setup.add_record(c, ctx, server, move, "evacuation", "accepted"),
    )
    return password


def find_shelved_image(api: ApiContext, server: Server) -> str | None:
    """Return the shelve snapshot of a server whose host went down during an unshelve, if it still exists."""
    image = server.system_metadata.get(SHELVED_IMAGE) if server.vm_state == states.ERROR else None
    try:
        return str(api.images.show(image)["id"]) if image else None
    except ImageNotFound:
        return None
