"""Asks the hosts of an unconfirmed resize for its two guests, so that no request gives up the only intact one."""

from __future__ import annotations

from kilonova.bus.calls import Guest, ListGuests, list_guests
from kilonova.bus.guest import format_mark
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage.local_disks import has_local_disks, is_in_ceph
from kilonova.core import states
from kilonova.core.errors import Conflict, Unavailable
from kilonova.core.server import Server
from kilonova.db.queries import migrations
from kilonova.db.queries.hosts import HostAgent
from kilonova.db.queries.migrations import Migration
from kilonova.sql.engine import Database


class DestinationDown(Conflict):
    """The host with the copy of a resized server does not respond. The message does not reveal its name."""

    code = "resize_destination_down"
    message = (
        "The host that instance {server} was resized or migrated to is down. Wait until it is back. If it is lost,"
        " revert the resize, once an administrator has switched the host off and forced its compute service down."
    )


class CopyMissing(Conflict):
    """A confirmation would delete the guest that the server needs."""

    code = "resize_copy_missing"
    message = (
        "The resize of instance {server} cannot be confirmed, because the resized guest is missing or the original is"
        " in use. Revert the resize to keep the original."
    )


class RevertRequired(Conflict):
    """An evacuation would give the server empty disks, although the source of its resize has the original ones."""

    code = "revert_required"
    message = (
        "Instance {server} has an unconfirmed resize, and an evacuation would replace its original disks with empty"
        " ones. When its host is switched off and forced down, revert the resize instead."
    )


def is_lost(agent: HostAgent | None) -> bool:
    """Return whether the host of an agent counts as off: it is forced down, as is a fenced one, or has no agent."""
    return agent is None or agent.forced_down


def ask(api: ApiContext, host: str | None, server: str) -> Guest | None:
    """Return the guest that a host has of a server, if any. Raises DestinationDown if the host does not say."""
    agent = hosts.get_agent_uncached(api, host or "")
    if host is None or agent is None or not agent.up:
        raise DestinationDown(server=server)
    try:
        reply = api.bus.call(list_guests, ListGuests((host,), resize_of=server), to=agent.agent)
    except Unavailable as error:
        raise DestinationDown(server=server) from error
    if host not in reply.hosts:
        raise DestinationDown(server=server)
    return next((guest for guest in reply.guests if guest.server == server), None)


def require_copy(api: ApiContext, server: Server, migration: Migration) -> Guest:
    """Return the resized guest, if the original may be deleted. Raises DestinationDown and CopyMissing."""
    copy, kept = ask(api, server.host, server.uuid), format_mark(migration.uuid, "kept")
    if (
        copy is None
        or copy.power_state == states.NOSTATE
        or copy.mark in (kept, format_mark(migration.uuid, "original"))
    ):
        raise CopyMissing(server=server.uuid)
    try:
        original = ask(api, migration.source_compute, server.uuid) if migration.source_compute != server.host else None
    except DestinationDown:  # no command reaches the original now, and the agent checks it too
        return copy
    if original is not None and (original.power_state == states.RUNNING or original.mark == kept):
        raise CopyMissing(server=server.uuid)
    return copy


def must_be_reverted(api: ApiContext, cell: Database, server: Server, *, unless_shared: bool = True) -> bool:
    """Return whether the disks of a server may be intact on the source of its resize, and on no other host but its own.

    unless_shared: False ignores that the source reaches the disks of the copy.
    """
    with cell.read() as connection:
        migration = migrations.find_revertible(connection, server.uuid, server.host or "")
    if migration is None or is_in_ceph(server) or not has_local_disks(cell, server):
        return False
    try:
        original = ask(api, migration.source_compute, server.uuid)
    except DestinationDown:
        return not is_lost(hosts.get_agent_uncached(api, migration.source_compute or ""))
    return original is not None and not (unless_shared and original.shared_disks)


def check(api: ApiContext, action: str, server: Server) -> None:
    """Raise RevertRequired if the action is an evacuation that would give up the original disks for empty ones."""
    if action != "evacuate":
        return
    try:
        cell = hosts.get_cell(api, server.host or "").database
    except hosts.HostNotFound:
        return
    if must_be_reverted(api, cell, server):
        raise RevertRequired(server=server.uuid)
