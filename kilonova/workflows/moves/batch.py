"""Workflow `move_batch`, in a cell: moves many servers, a few at a time.

Each move is an ordinary server action with its own workflow. That workflow is created in the same transaction that
records the move in the batch, so no move is started twice or lost if a conductor dies.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

import os_traits
from msgspec.structs import replace

from kilonova.compute import hosts, move_limits, rebalance
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.ha import modes, protection
from kilonova.compute.move_batches import KINDS, describe_harmful, find_hindrance
from kilonova.compute.move_limits import MoveSlots
from kilonova.compute.servers import actions, lookup, migration_setup, resize
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid
from kilonova.core.server import Server
from kilonova.db.queries import host_workload, migrations, move_batches, move_planning, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.move_batches import Batch, Member
from kilonova.db.queries.move_planning import MoveFacts
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    Done,
    Failure,
    NoParams,
    NoState,
    Outcome,
    Parked,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.moves import batch_harm
from kilonova.workflows.moves.batch_steps import (
    NO_HOST,
    BatchRun,
    create_context,
    get_failure_reason,
    has_incoming_servers,
    mark_busy,
    on_end,
    read_batch,
)
from kilonova.workflows.steps import late_heartbeats

_ENABLE_TIMEOUT_S: Final = 120.0  # an agent that has missed the message learns within a minute that its host is enabled
_SOON_S, _POLL_S, _PAUSED_S = 0.2, 1.0, 30.0


@declare
def move_batch() -> Workflow[NoParams, NoState]:
    """Move the servers of a drain, restore or rebalancing. A host that harms a server gets no further one."""
    steps = (
        Step("announce", announce, NOTHING, why="The scheduler must know whether the host takes servers.", tries=TRIES),
        Step("move", move, NOTHING, why="Starts moves until none is left. Each of them undoes itself.", tries=TRIES),
    )
    return Workflow("move_batch", NoParams, NoState, steps, on_done=_on_end, on_failed=_on_end)


def announce(api: ApiContext, run: BatchRun) -> Outcome[NoState]:
    """Notify the scheduler and the host's agent of whether the host is enabled, before a batch of migrations.

    If servers are to migrate onto the host, wait until Placement no longer marks the host as disabled.
    """
    batch = read_batch(api, run)
    if not run.expired and not KINDS[batch.kind].planned:
        hosts.notify_scheduler(api, [batch.host])
        hosts.request_report(api, batch.host)
    node = hosts.get_node(api, batch.host) if KINDS[batch.kind].inwards and run.elapsed < _ENABLE_TIMEOUT_S else None
    if node is not None and os_traits.COMPUTE_STATUS_DISABLED in api.placement.get_traits(node.uuid)[0]:
        return Parked((), _SOON_S)
    return None


def move(api: ApiContext, run: BatchRun) -> Outcome[NoState]:
    """Check the moves in progress, and start more up to the batch's concurrency limit."""
    batch, database = read_batch(api, run), api.cells.database(run.database)
    members = _list_members(api, run, batch)
    unfinished = [entry.server for entry in members if entry.status in ("waiting", "moving")]
    by_uuid = {server.uuid: server for server in servers.get_many(database, unfinished) if not server.deleted}
    members = [
        _refresh_member(api, run, entry, _locate(api, run, entry, by_uuid)) if entry.status == "moving" else entry
        for entry in members
    ]
    moving = sum(entry.status == "moving" for entry in members)
    has_room = batch.status == "running" and moving < batch.parallel and any(one.status == "waiting" for one in members)
    ready, elsewhere = _select_ready(api, run, batch, members, by_uuid) if has_room else ({}, 0)
    if ready or tuple(members) != batch.servers:
        return Parked((), _SOON_S, partial(_store, api, run, members, ready, elsewhere))
    if not moving and (batch.status == "cancelling" or not (unfinished or _expects_servers(api, run, batch))):
        return Done()
    return Parked((), _PAUSED_S if batch.status == "paused" and not moving else _POLL_S)


def _list_members(api: ApiContext, run: BatchRun, batch: Batch) -> list[Member]:
    with api.cells.database(run.database).read() as connection:
        chosen = KINDS[batch.kind].chosen(connection, batch.host)
    known = {entry.server for entry in batch.servers}
    return [*batch.servers, *(Member(uuid, name) for uuid, name in chosen.items() if uuid not in known)]


def _expects_servers(api: ApiContext, run: BatchRun, batch: Batch) -> bool:
    return not (KINDS[batch.kind].inwards or KINDS[batch.kind].planned) and has_incoming_servers(api, run, batch)


def _select_ready(
    api: ApiContext, run: BatchRun, batch: Batch, members: list[Member], by_uuid: Mapping[str, Server]
) -> tuple[dict[str, Server], int]:
    """Check waiting servers, and update them in `members`, until as many are ready as the batch may start.

    Returns the servers that are ready, and the number of moves in other cells that count against the cloud's limit.
    """
    kind, elsewhere = KINDS[batch.kind], _count_moves_elsewhere(api, run)
    with api.cells.database(run.database).read() as connection:
        facts = move_planning.read_facts(connection)
        slots = _read_slots(api, connection, replace(batch, servers=tuple(members)), elsewhere)
    ready: dict[str, Server] = {}
    free = batch.parallel - sum(entry.status == "moving" for entry in members)
    leaving: set[str | None] = set()  # the sources of earlier moves, which must first make room for later ones
    for index, entry in enumerate(members):
        if len(ready) == free or slots.is_full:
            break
        if entry.status == "waiting" and not (kind.planned and entry.destination in leaving):
            server = by_uuid.get(entry.server)
            entry = _check_member(api, run, batch, entry, server, facts)
            if server is not None and entry.status == "waiting":
                destination = _get_destination(batch, entry)
                why = batch_harm.find_objection(members, server.host, destination)
                if why or (why := _find_lost_protection(api, run, server, destination) if kind.planned else None):
                    entry = replace(entry, status="stays", reason=why)
            members[index] = entry
            if server is not None and entry.status == "waiting" and entry.reason is None:
                if kind.empties and (other := _find_remaining_server(api, run, members, entry.source or "")):
                    why = f"Host {entry.source} will not become empty, because server {other} stays on it."
                    members[index] = entry = replace(entry, status="stays", reason=why, blocked_by=other)
                elif slots.take(server.host or "", _get_destination(batch, entry)):
                    ready[entry.server] = server
        if entry.status in ("waiting", "moving"):
            leaving.add(entry.source)
    return ready, elsewhere


def _find_lost_protection(api: ApiContext, run: BatchRun, server: Server, destination: str | None) -> str | None:
    """Return why a planned move is not made, if modes or the server's policy have changed since the plan."""
    if _loses_protection(api, run, server, server.host, destination):
        return f"It would lose its protection against host failures on {destination}."
    return None


def _loses_protection(
    api: ApiContext, run: BatchRun, server: Server, source: str | None, destination: str | None
) -> bool:
    database, all_modes = api.cells.database(run.database), modes.load(api.cells.api)
    protecting = protection.list_protecting_hosts(api.settings, database, all_modes, server, source)
    return protecting is not None and destination not in protecting


def _get_destination(batch: Batch, member: Member) -> str | None:
    """Return the host to which a waiting server must move, or None if the scheduler chooses one."""
    return batch.host if KINDS[batch.kind].inwards else member.destination


def _count_moves_elsewhere(api: ApiContext, run: BatchRun) -> int:
    others = [cell for cell in api.cells if cell.uuid != run.database] if api.settings.max_concurrent_moves else []
    return sum(move_limits.count_moves(read_cell(cell, move_batches.list_running) or ()) for cell in others)


def _read_slots(api: ApiContext, connection: Connection, batch: Batch, elsewhere: int) -> MoveSlots:
    """Return the moves that are under way in the cell. batch: this workflow's, which is newer than the stored one."""
    stored = move_batches.list_running(connection) if move_limits.are_set(api.settings) else []
    return MoveSlots(api.settings, [batch, *(other for other in stored if other.uuid != batch.uuid)], elsewhere)


def _find_remaining_server(api: ApiContext, run: BatchRun, members: list[Member], host: str) -> str | None:
    """Return a server that stays on a host, or None if all of its servers are still to leave."""
    leaving = {entry.server for entry in members if entry.source == host and entry.status != "stays"}
    skipped = {entry.server for entry in members if entry.blocked_by}
    with api.cells.database(run.database).read() as connection:
        hosted = host_workload.list_servers(connection, [host]).get(host, ())
    staying = (server.uuid for server in hosted if server.uuid not in leaving)
    return min(staying, key=lambda uuid: uuid in skipped, default=None)  # the cause, if it is still there


def _check_member(
    api: ApiContext, run: BatchRun, batch: Batch, member: Member, server: Server | None, facts: MoveFacts
) -> Member:
    """Check whether a waiting server in a batch of migrations can migrate now; return its updated `member` record.

    The server is ready if the returned record has the status "waiting" and its `reason` is None.
    """
    kind = KINDS[batch.kind]
    host = member.source if kind.planned else batch.host
    if server is None or server.host is None or (server.host == host) == kind.inwards:
        return replace(member, status="gone", reason=None)
    if server.task_state is None and late_heartbeats.is_in_grace_period(run):
        agent = hosts.get_agent_uncached(api, server.host)
        if agent is not None and not agent.alive:
            return mark_busy(member, "Its host has not sent a heartbeat yet.")
    if (found := find_hindrance(api, run.ctx, kind, server, facts)) is None:
        return replace(member, reason=None)
    return mark_busy(member, found.reason) if found.temporary else replace(member, status="stays", reason=found.reason)


def _locate(api: ApiContext, run: BatchRun, member: Member, local: Mapping[str, Server]) -> FoundServer | None:
    """Return a moving server with the cell that has its rows now, or None if it was deleted.

    local: the servers in the batch's own cell, by UUID.
    """
    if not member.cross_cell:
        return FoundServer(local[member.server], run.database) if member.server in local else None
    try:
        return lookup.find(api, Context(is_admin=True, overwrite=False), member.server)
    except lookup.ServerNotFound:
        return None


def _refresh_member(api: ApiContext, run: BatchRun, member: Member, found: FoundServer | None) -> Member:
    """Return a server's record in a batch of migrations (`member`), updated from its migration's status.

    A cold migration that has finished is also confirmed.
    """
    if found is None:
        return replace(member, status="gone", reason=None)
    if found.server.task_state == states.CHANGING_CELL:
        return member
    with api.cells.database(found.cell or run.database).read() as connection:
        migration = migrations.get(connection, member.migration or "")
    if migration is None:  # with `cross_cell`, its rows have just left this cell
        return member if member.cross_cell else replace(member, status="gone", reason=None)
    member = replace(member, destination=migration.dest_compute)
    if migration.status in ("completed", "confirmed", "done"):
        return _end_move(api, run, member, found, None)
    if migration.status not in migrations.UNDER_WAY:
        return _end_move(api, run, member, found, _explain_failure(api, run, migration))
    if migration.status == "finished" and not (member.cross_cell and found.server.task_state):
        try:
            resize.confirm_if_healthy(api, create_context(run), found)
        except (Conflict, Invalid) as error:
            member = mark_busy(member, f"Its migration is not confirmed: {error.text}")
            is_off = error.details.get("what") == "power state"
            if is_off or member.status == "stays":
                member = replace(member, host=found.server.host, vm_state=found.server.vm_state)
            return replace(member, harmed_by=member.destination if is_off else None)
    return replace(member, harmed_by=None)


def _explain_failure(api: ApiContext, run: BatchRun, migration: Migration) -> str:
    if not (reason := get_failure_reason(api, run, migration)).startswith(NO_HOST):
        return reason
    with api.cells.database(run.database).read() as connection:
        return reason + describe_harmful(move_planning.list_harmful_hosts(connection) - {migration.source_compute})


def _end_move(api: ApiContext, run: BatchRun, member: Member, seen: FoundServer, failure: str | None) -> Member:
    """Return the record of a server whose migration has ended. seen: the server, as it was read before that."""
    server = servers.get(api.cells.database(seen.cell or run.database), member.server) or seen.server
    member = batch_harm.record_result(member, server, failure)
    if member.status == "moved" and _loses_protection(api, run, server, member.source, member.destination):
        return replace(member, loses_protection=True, reason=member.reason or protection.PROTECTION_LOST)
    return member


def _store(
    api: ApiContext,
    run: BatchRun,
    members: list[Member],
    ready: Mapping[str, Server],
    elsewhere: int,
    connection: Connection,
) -> None:
    """Store the status of a batch's servers, and start moving the `ready` ones unless the batch was paused.

    The limits are checked again under a lock, because other batches may have started moves since.
    """
    if ready and move_limits.are_set(api.settings):
        move_batches.lock_cell(connection)
    batch = replace(move_batches.read(connection, run.subject, lock=True), servers=tuple(members))
    if ready and batch.status == "running":
        slots = _read_slots(api, connection, batch, elsewhere)
        members = [
            _start_move(api, run, connection, batch, entry, server)
            if (server := ready.get(entry.server)) and slots.take(server.host or "", _get_destination(batch, entry))
            else entry
            for entry in members
        ]
    move_batches.set_members(connection, batch.uuid, members)


def _start_move(
    api: ApiContext, run: BatchRun, connection: Connection, batch: Batch, member: Member, server: Server
) -> Member:
    """Start migrating one server of a batch, and return the server's updated record in the batch (`member`).

    The migration is postponed if the server has changed since `_check_member` found it ready.
    """
    kind, ctx = KINDS[batch.kind], create_context(run)
    method = kind.ways[server.vm_state]
    host = _get_destination(batch, member)
    params = Move(ids.new_uuid(), host, stopped=server.vm_state == states.STOPPED, cross_cell=member.cross_cell)
    if host is None:
        harmful = move_planning.list_harmful_hosts(connection) | batch_harm.list_harmful_hosts(batch.servers)
        params = replace(params, excluded_hosts=tuple(sorted(harmful)), keeps_protection=True)
    if not servers.update(connection, server.uuid, {}, version=server.version):
        return member
    try:
        migration_setup.add_record(connection, ctx, server, params, method.migration_type, method.status)
    except migration_setup.ResizeUnconfirmed as error:
        return replace(member, status="stays", reason=error.text)
    child = accept_action(connection, api, ctx, run.database, server, actions.ROWS[method.action], params)
    connection.after_commit.append(partial(wake, api, run.database, child.id, ctx))
    member = replace(member, source=server.host, destination=host, way=method.name, migration=params.migration)
    return replace(member, status="moving", busy_since=None)


def _on_end(api: ApiContext, run: BatchRun, failure: Failure | None = None) -> Write:
    """Mark a batch as ended, and send the notification of a rebalancing."""
    finish = on_end(api, run, failure)

    def write(connection: Connection) -> None:
        finish(connection)
        if KINDS[(batch := move_batches.read(connection, run.subject)).kind].planned:
            connection.after_commit.append(partial(rebalance.notify, api, run.ctx, "end", run.database, batch))

    return write
