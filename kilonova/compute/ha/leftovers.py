"""The servers that an incomplete recovery has left behind: they get room that becomes free, and keep it alerting."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import modes, plan, protection, transitions
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.core.server import Server
from kilonova.db.queries import host_recoveries, move_batches, servers
from kilonova.db.queries.host_recoveries import INCOMPLETE, Recovery
from kilonova.db.queries.move_batches import Member
from kilonova.sql.connection import Connection


def mark_down(connection: Connection, host: str, members: Sequence[Member]) -> None:
    """Store that the running servers that stay on a fenced host have no known power state.

    That lasts until they run again, which the heartbeats of a host that has returned do not tell.
    """
    for member in members:
        if member.status == "stays" and member.priority is not None:
            values = {"power_state": states.NOSTATE}
            servers.update(connection, member.server, values, states=(states.ACTIVE,), host=host)


def review(api: ApiContext, cell: str, recovery: Recovery) -> None:
    """End an incomplete recovery if none of its servers is down any more, or resume it if there is room for one."""
    database = api.cells.database(cell)
    with database.read() as connection:
        members = move_batches.list_members(connection, recovery.batch)
        latest = host_recoveries.find_latest(connection, recovery.host)
        beat = next((one for one in host_recoveries.list_heartbeats(connection) if one.host == recovery.host), None)
    left = {member.server: member for member in members if member.status in ("stays", "moving")}
    found = {server.uuid: server for server in servers.get_many(database, sorted(left)) if not server.deleted}
    is_silent = beat is not None and beat.time == recovery.last_heartbeat
    current = [_update(member, found.get(member.server), recovery.host, is_silent=is_silent) for member in members]
    needs_room = is_silent and any(_is_protected(api, one) for one in plan.list_servers(api, database, recovery.host))
    if latest is not None and latest.uuid != recovery.uuid:
        _store(api, cell, recovery, current, "done", "A later recovery of the host has taken its place.")
    elif not (needs_room or any(_is_protected(api, one) and _is_down(left[uuid], one) for uuid, one in found.items())):
        _store(api, cell, recovery, current, "done", "No protected server that was left behind is down any more.")
    elif current != list(members):
        _store(api, cell, recovery, current, INCOMPLETE, summarize(current))
    elif needs_room:
        _use_room(api, cell, recovery, members, {uuid: one for uuid, one in found.items() if left[uuid].awaits_room})


def summarize(members: Sequence[Member]) -> str:
    """Return the numbers of servers that a recovery has evacuated, and that it has left behind."""
    moved = sum(member.status == "moved" for member in members)
    left = [member for member in members if member.status in ("stays", "moving")]
    protected = sum(member.priority is not None for member in left)
    text = f"Servers evacuated: {moved}. Not recovered: {protected} protected, {len(left) - protected} unprotected."
    waiting = sum(member.awaits_room for member in left)
    return f"{text} Waiting for room: {waiting}." if waiting else text


def _update(member: Member, server: Server | None, host: str, *, is_silent: bool) -> Member:
    """Return the record of a server after what has happened to it, and to the host, since the evacuations ended."""
    if member.status != "stays":
        return member
    if server is None or (member.awaits_room and server.host != host):
        return replace(member, status="gone", reason=None, awaits_room=False)
    if member.awaits_room and not is_silent:
        return replace(member, reason="It still lacked room when its host returned.", awaits_room=False)
    return member


def _is_protected(api: ApiContext, server: Server) -> bool:
    return protection.get_protection(api.settings, server).protected


def _is_down(member: Member, server: Server) -> bool:
    """Return whether a server should run but does not, or is in ERROR."""
    is_off = server.vm_state == states.ACTIVE and server.power_state != states.RUNNING and not member.stopped
    return is_off or server.vm_state == states.ERROR


def _store(api: ApiContext, cell: str, recovery: Recovery, members: Sequence[Member], status: str, reason: str) -> None:
    with api.cells.database(cell).write() as connection:
        if host_recoveries.lock(connection, recovery.uuid) == recovery:
            move_batches.set_members(connection, recovery.batch or "", members)
            if status != INCOMPLETE:
                transitions.end_waiting(connection, recovery)
            transitions.set_status(connection, api, recovery, status, reason)


def _use_room(
    api: ApiContext, cell: str, recovery: Recovery, members: Sequence[Member], waiting: Mapping[str, Server]
) -> None:
    database, host, ctx = api.cells.database(cell), recovery.host, service_context(overwrite=False)
    agent, shared = hosts.get_agent_uncached(api, host), modes.load(api.cells.api).get(host).shared_storage
    needing = {
        uuid: server
        for uuid, server in waiting.items()
        if server.host == host and not protection.find_obstacle(api, database, server, shared_storage=shared)
    }
    if not needing or agent is None or not agent.forced_down:
        return
    choices = plan.make(api, ctx, cell, host, members, needing).choices
    if not (placed := {uuid for uuid in needing if uuid in choices and choices[uuid].host}):
        return

    def renew(member: Member) -> Member:
        is_waiting = member.awaits_room and member.server not in placed
        return replace(member, status="waiting", awaits_room=is_waiting) if member.awaits_room else member

    with database.write() as connection:
        is_unchanged = host_recoveries.lock(connection, recovery.uuid) == recovery
        if is_unchanged and host_recoveries.lock_agent(connection, host) == (
            recovery.last_heartbeat,
            recovery.agent_epoch,
        ):
            transitions.start_evacuation(connection, api, ctx, cell, recovery, "Room has become free.", renew)
            move_batches.delete(connection, recovery.batch or "")  # the new batch has all its records
