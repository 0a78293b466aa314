"""The plan of a host's recovery: where each of its servers would go, or why it would stay.

Hosts that fail together compete for the same room. So a plan first gives room to the more important servers of the
cell's other failed hosts, also of those that are not fenced yet, and to their affinity groups that have begun to move.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Final, NamedTuple

from msgspec.structs import replace

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import destinations, modes, protection
from kilonova.compute.ha.destinations import PRECEDENCE_S, Choice, Demand, get_rank, list_followers
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.db.queries import host_recoveries, migrations, move_batches, servers
from kilonova.db.queries.host_recoveries import EVACUATING, INCOMPLETE, Recovery
from kilonova.db.queries.move_batches import Member
from kilonova.sql.engine import Database

WAY: Final = "evacuation"
NOT_CANCELLED: Final = ("deleting", "soft-deleting")
"""The tasks that an evacuation does not cancel."""
_MAY_BE_FENCED: Final = ("suspected", "held", "fencing", "unfenced")


class Plan(NamedTuple):
    """The choices for the servers of a host, and for those of other hosts that come first.

    rivals: the records of the other hosts that are being evacuated, or are about to be.
    fenced: this host, and the others that are known to be off.
    """

    choices: Mapping[str, Choice]
    rivals: Sequence[Member]
    fenced: tuple[str, ...]


class _Failures(NamedTuple):
    """The failed hosts of a cell. competing: those whose servers need room, with their recoveries, if any."""

    competing: Mapping[str, Recovery | None]
    fenced: frozenset[str]
    late: frozenset[str]


def list_servers(api: ApiContext, cell: Database, host: str) -> list[Server]:
    """Return a host's servers in the order of their recovery. Among equals, the oldest comes first."""
    visible = (server for server in servers.list_on_host(cell, host) if not server.hidden)
    return sorted(visible, key=lambda server: (get_rank(build_member(api, server)), server.id))


def build_member(api: ApiContext, server: Server) -> Member:
    """Return the record with which a server waits for its recovery. That of an unprotected one has no priority."""
    policy = protection.get_protection(api.settings, server)
    priority, stopped = policy.priority if policy.protected else None, not protection.is_meant_to_run(server)
    return Member(server.uuid, server.display_name, source=server.host, priority=priority, stopped=stopped)


def plan_recovery(api: ApiContext, ctx: Context, host: str) -> list[Member]:
    """Return what would happen to each server of a host if it were recovered now. Raises HostNotFound."""
    cell, shared_storage = hosts.get_cell(api, host), modes.load(api.cells.api).get(host).shared_storage
    host_servers = list_servers(api, cell.database, host)
    obstacles = {
        server.uuid: Choice(None, reason)
        for server in host_servers
        if (reason := protection.find_obstacle(api, cell.database, server, shared_storage=shared_storage))
    }
    members = [build_member(api, server) for server in host_servers]
    evacuable = {server.uuid: server for server in host_servers if server.uuid not in obstacles}
    choices = {**obstacles, **(make(api, ctx, cell.uuid, host, members, evacuable).choices if evacuable else {})}
    return [describe_choice(member, choices[member.server]) for member in members]


def describe_choice(member: Member, choice: Choice) -> Member:
    """Return the record that a plan shows for a server."""
    if choice.host is None:
        return replace(member, status="stays", reason=choice.reason)
    why = f"Recovers {member.source}." + (f" {protection.PROTECTION_LOST}" if choice.loses_protection else "")
    return replace(member, way=WAY, destination=choice.host, move_reason=why, loses_protection=choice.loses_protection)


def make(
    api: ApiContext, ctx: Context, cell: str, host: str, members: Sequence[Member], needing: Mapping[str, Server]
) -> Plan:
    """Choose hosts for servers of a host. members: the records of all its servers. needing: at least one of them."""
    database, all_modes = api.cells.database(cell), modes.load(api.cells.api)
    failures = _read_failures(api, database, all_modes)
    last = max(get_rank(member) for member in members if member.server in needing)
    everyone, wanted, rivals = list(members), dict(needing), []
    for other, recovery in failures.competing.items():
        records, waiting = _list_waiting(api, database, other, recovery) if other != host else ([], [])
        rivals += records if recovery is not None and _is_under_way(recovery) else []
        if list_followers(records) or any(get_rank(record) < last for record in records):
            everyone += records
            shared = all_modes.get(other).shared_storage
            wanted |= {
                server.uuid: server
                for server in waiting
                if not protection.find_obstacle(api, database, server, shared_storage=shared)
            }
    pinned = _list_unclaimed(database)
    wanted |= {server.uuid: server for server in servers.get_many(database, sorted(pinned))}
    fenced = tuple(sorted({host, *failures.fenced}))
    demand = Demand(cell, everyone, wanted, {*fenced, *failures.competing}, failures.late, pinned)
    return Plan(destinations.choose(api, ctx, demand), rivals, fenced)


def _is_under_way(recovery: Recovery) -> bool:
    """Return whether a host is being evacuated, or will be soon without an operator."""
    if recovery.status in ("suspected", "fencing"):
        return clock.age(recovery.events[0].time) < PRECEDENCE_S
    return recovery.status == EVACUATING


def _read_failures(api: ApiContext, cell: Database, all_modes: modes.Modes) -> _Failures:
    with cell.read() as connection:
        current, beats = host_recoveries.list_current(connection), host_recoveries.list_heartbeats(connection)
    newest, limit = max((beat.up_at for beat in beats), default=None), api.settings.service_down_time / 2
    late = frozenset(beat.host for beat in beats if newest and newest - beat.up_at > timedelta(seconds=limit))
    times = {beat.host: beat.time for beat in beats}
    latest = {one.host: one for one in current if one.status != INCOMPLETE or times.get(one.host) == one.last_heartbeat}
    competing: dict[str, Recovery | None] = dict.fromkeys(sorted((late & all_modes.recovering) - latest.keys()))
    for host, recovery in latest.items():
        is_expected = recovery.status in _MAY_BE_FENCED and (recovery.ordered or host in all_modes.recovering)
        if is_expected or recovery.status in (EVACUATING, INCOMPLETE):
            competing[host] = recovery
    return _Failures(competing, frozenset(host for host, one in latest.items() if one.batch), late)


def _list_waiting(
    api: ApiContext, cell: Database, host: str, recovery: Recovery | None
) -> tuple[list[Member], list[Server]]:
    """Return the records of another host's protected servers, and those servers that still need room."""
    with cell.read() as connection:
        stored = {
            one.server: one for one in move_batches.list_members(connection, recovery.batch if recovery else None)
        }
    on_host = [server for server in list_servers(api, cell, host) if server.task_state not in NOT_CANCELLED]
    records = {server.uuid: build_member(api, server) for server in on_host} | stored
    waiting = [one for one in on_host if records[one.uuid].status == "waiting" or records[one.uuid].awaits_room]
    return [record for record in records.values() if record.priority is not None], waiting


def _list_unclaimed(cell: Database) -> dict[str, str]:
    """Return the destinations of the evacuations that have been accepted, but may not have claimed them yet."""
    with cell.read() as connection:
        rows = migrations.list_unfinished(connection)
    accepted = (row for row in rows if (row.migration_type, row.status) == (WAY, "accepted"))
    return {row.instance_uuid: row.dest_compute for row in accepted if row.dest_compute}
