"""Ends migrations that no workflow works on.

* A resize is confirmed after `[DEFAULT] resize_confirm_window` seconds, or when its server no longer waits for it
  because an administrator has reset the state. While the server is in ERROR, its original guest is kept.
* An evacuation is completed when the old host has returned and deleted its guest.
* Any other migration has lost its workflow or its server, and ends with "error". Other reconcilers then release its
  allocations and guests.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import cache, partial

from kilonova.bus.calls import GuestList, RemoveGuests, list_guests, remove_evacuated
from kilonova.cells.cells import Cell
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import resize
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import idle_servers, is_gone
from kilonova.conductor.reconcilers.memory import Memory
from kilonova.conductor.reconcilers.timeouts import owner_of
from kilonova.core import clock, states
from kilonova.core.errors import Conflict, Invalid, KilonovaError
from kilonova.db.queries import migrations, servers
from kilonova.db.queries.leftovers import Standing
from kilonova.db.queries.migrations import Migration

LOG = logging.getLogger(__name__)


def find(api: ApiContext, _memory: Memory) -> Iterator[Finding]:
    """Yield the migrations that are due, or have lost their workflow."""
    agent_of = cache(partial(hosts.agent_now, api))
    for cell in api.cells:
        with cell.database.read() as connection:
            found = migrations.unfinished(connection)
        idle = idle_servers(api, {one.instance_uuid for one in found if one.status != "done"})
        for one in found:
            if one.status == "done":
                agent = agent_of(one.source_compute or "")
                if agent is not None and agent.alive:
                    text = f"Host {one.source_compute} is back; it deletes its guest of server {one.instance_uuid}"
                    yield Finding(one.uuid, text, partial(_complete, api, cell, one, agent.agent), 0, routine=True)
            elif one.instance_uuid in idle:
                yield from _of_idle_server(api, cell, one, idle[one.instance_uuid])


def _of_idle_server(api: ApiContext, cell: Cell, one: Migration, server: Standing | None) -> Iterator[Finding]:
    key, what = f"{one.uuid} {one.status}", f"Migration {one.uuid} of server {one.instance_uuid}"
    window = api.settings.resize_confirm_window
    if server is None or is_gone(server) or one.status not in migrations.UNCONFIRMED:
        yield Finding(key, f"{what} is {one.status} without a workflow; it ends", partial(_set, cell, one, "error"))
    elif one.status != "finished":
        text = f"{what} is {one.status} without a workflow; it waits for a confirmation again"
        yield Finding(key, text, partial(_set, cell, one, "finished"))
    elif server.vm_state not in (states.RESIZED, states.ERROR):
        text = f"{what} cannot be reverted any more; it is confirmed"
        yield Finding(key, text, partial(_confirm, api, cell, one, "confirm-after-reset"), 0, routine=True)
    elif server.vm_state == states.RESIZED and 0 < window <= clock.age(one.updated_at or one.created_at):
        text = f"{what} has waited for {window} seconds; it is confirmed"
        yield Finding(key, text, partial(_confirm, api, cell, one, "confirmResize"), 0, routine=True)


def _set(cell: Cell, one: Migration, status: str) -> bool:
    with cell.database.write() as connection:
        return migrations.change(connection, one.uuid, {"status": status}, statuses=(one.status,))


def _confirm(api: ApiContext, cell: Cell, one: Migration, action: str) -> bool:
    with cell.database.read() as connection:
        server = servers.read(connection, one.instance_uuid)
        if server is None or migrations.unconfirmed(connection, server.uuid) != one:
            return False
    try:
        resize.confirm_if_healthy(api, owner_of(server), FoundServer(server, cell.uuid), action)
    except (Conflict, Invalid):  # its user was faster, or one of the two hosts is down
        return False
    return True


def _complete(api: ApiContext, cell: Cell, one: Migration, agent: str) -> bool:
    """Have the old host delete the guest. No move takes the server there while the evacuation is "done"."""

    def remains() -> RemoveGuests:
        there = api.bus.call(list_guests, GuestList((one.source_compute or "",)), to=agent).guests
        return RemoveGuests(tuple(guest for guest in there if guest.server == one.instance_uuid))

    try:
        left = remains()
        with cell.database.read() as connection:
            if migrations.by_uuid(connection, one.uuid) != one:  # another conductor was faster
                return False
        api.bus.call(remove_evacuated, left, to=agent)
        return not remains().guests and _set(cell, one, "completed")
    except KilonovaError as error:
        LOG.warning("Host %s keeps its guest of server %s: %s", one.source_compute, one.instance_uuid, error.text)
        return False
