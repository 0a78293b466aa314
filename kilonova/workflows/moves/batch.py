"""Workflow `move_batch`, in a host's cell: starts the moves of many servers, a few at a time, and follows them.

Each move is an ordinary action with a workflow of its own. It is accepted in the transaction that records it in the
batch, so none is started twice or forgotten, whichever conductor dies.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

import os_traits
from msgspec.structs import replace

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.move_batches import KINDS, obstacle
from kilonova.compute.servers import actions, moves, resize
from kilonova.compute.servers.begin import accept
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.moves import Move
from kilonova.compute.waking import wake
from kilonova.core import clock, ids, states
from kilonova.core.context import Context, from_message
from kilonova.core.errors import Conflict, Invalid, Unavailable
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.server import Server
from kilonova.db.queries import migrations, move_batches, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.move_batches import Batch, Member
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
    Run,
    Step,
    Workflow,
    Write,
    declare,
)

BatchRun = Run[NoParams, NoState]

BUSY_S: Final = 600.0
"""How long a batch waits for another action on one of its servers."""
_ENABLED_S: Final = 120.0  # an agent that has missed the message learns within a minute that its host is enabled
_SOON_S, _POLL_S, _PAUSED_S = 0.2, 1.0, 30.0
_NO_HOST: Final = NoValidHost(reason="").text.strip()


@declare
def move_batch() -> Workflow[NoParams, NoState]:
    """Moves all servers off a host, or back to it. A move that fails does not stop the others."""
    steps = (
        Step("announce", announce, NOTHING, why="The scheduler must know whether the host takes servers.", tries=TRIES),
        Step("move", move, NOTHING, why="Starts moves until none is left. Each of them undoes itself.", tries=TRIES),
    )
    return Workflow("move_batch", NoParams, NoState, steps, on_done=ended, on_failed=ended)


def _batch(api: ApiContext, run: BatchRun) -> Batch:
    with api.cells.database(run.database).read() as connection:
        return move_batches.read(connection, run.subject)


def announce(api: ApiContext, run: BatchRun) -> Outcome[NoState]:
    """Tell scheduler and agent of the host's status. If servers come to it, wait until Placement offers it."""
    batch = _batch(api, run)
    if not run.expired:
        hosts.notify_scheduler(api, [batch.host])
        hosts.request_report(api, batch.host)
    node = hosts.node_of(api, batch.host) if KINDS[batch.kind].inwards and run.elapsed < _ENABLED_S else None
    if node is not None and os_traits.COMPUTE_STATUS_DISABLED in api.placement.traits(node.uuid)[0]:
        return Parked((), _SOON_S)
    return None


def move(api: ApiContext, run: BatchRun) -> Outcome[NoState]:
    """Look at the moves under way, and start more."""
    batch, database = _batch(api, run), api.cells.database(run.database)
    members = _with_new(api, run, batch)
    open_ = [one.server for one in members if one.status in ("waiting", "moving")]
    found = {server.uuid: server for server in servers.several(database, open_) if not server.deleted}
    members = [_followed(api, run, one, found.get(one.server)) if one.status == "moving" else one for one in members]
    moving = sum(one.status == "moving" for one in members)
    ready: dict[str, Server] = {}
    for place, one in enumerate(members):
        if one.status == "waiting" and batch.status == "running" and moving + len(ready) < batch.parallel:
            members[place] = examined = _examined(api, run, batch, one, found.get(one.server))
            if examined.status == "waiting" and examined.reason is None:
                ready[one.server] = found[one.server]
    if ready or tuple(members) != batch.servers:
        return Parked((), _SOON_S, partial(_store, api, run, members, ready))
    if not moving and (batch.status == "cancelling" or not (open_ or _more_to_come(api, run, batch))):
        return Done()
    return Parked((), _PAUSED_S if batch.status == "paused" and not moving else _POLL_S)


def _with_new(api: ApiContext, run: BatchRun, batch: Batch) -> list[Member]:
    with api.cells.database(run.database).read() as connection:
        chosen = KINDS[batch.kind].chosen(connection, batch.host)
    known = {one.server for one in batch.servers}
    return [*batch.servers, *(Member(uuid, name) for uuid, name in chosen.items() if uuid not in known)]


def _more_to_come(api: ApiContext, run: BatchRun, batch: Batch) -> bool:
    """Whether a server is on its way to a host that is to be emptied: it was claimed before the host was disabled."""
    node = None if KINDS[batch.kind].inwards else hosts.node_of(api, batch.host)
    if node is None:
        return False
    try:
        claimed = set(api.placement.provider_allocations(node.uuid)) - {one.server for one in batch.servers}
    except Unavailable:
        return True
    found = servers.several(api.cells.database(run.database), sorted(claimed))
    return any(one.task_state or one.host == batch.host for one in found if not (one.deleted or one.hidden))


def _examined(api: ApiContext, run: BatchRun, batch: Batch, member: Member, server: Server | None) -> Member:
    """Return a member whose turn has come. It is ready to move if the result is "waiting" and its `reason` is None."""
    kind = KINDS[batch.kind]
    if server is None or server.host is None or (server.host == batch.host) == kind.inwards:
        return replace(member, status="gone", reason=None)
    if server.task_state is not None:
        return _busy(member, f"Its task_state is {server.task_state}.")
    reason = obstacle(api, run.ctx, kind, server)
    with api.cells.database(run.database).read() as connection:
        if reason is None and migrations.unconfirmed(connection, server.uuid) is not None:
            return _busy(member, moves.ResizeUnconfirmed(server=server.uuid).text)
    return replace(member, status="stays" if reason else "waiting", reason=reason)


def _busy(member: Member, reason: str) -> Member:
    since = member.busy_since or clock.utcnow()
    status = member.status if clock.age(since) < BUSY_S else "stays"
    return replace(member, status=status, reason=reason, busy_since=since)


def _followed(api: ApiContext, run: BatchRun, member: Member, server: Server | None) -> Member:
    """Return a member as its migration is now. A cold migration that has finished is confirmed."""
    with api.cells.database(run.database).read() as connection:
        migration = migrations.by_uuid(connection, member.migration or "")
    if server is None or migration is None:
        return replace(member, status="gone", reason=None)
    member = replace(member, destination=migration.dest_compute)
    if migration.status in ("completed", "confirmed", "done"):
        return replace(member, status="moved", reason=None)
    if migration.status not in migrations.UNDER_WAY:
        return replace(member, status="stays", destination=None, reason=_why_not(api, run, migration))
    if migration.status == "finished":
        try:
            resize.confirm_if_healthy(api, _request(run), FoundServer(server, run.database))
        except (Conflict, Invalid) as error:
            return _busy(member, f"Its migration is not confirmed: {error.text}")
    return member


def _why_not(api: ApiContext, run: BatchRun, migration: Migration) -> str:
    server = migration.instance_uuid
    fault = servers.faults_of(api.cells.database(run.database), [server]).get(server)
    if fault is None or fault.created_at < migration.created_at:
        return f"Its migration has ended as {migration.status}."
    return f"{_NO_HOST} {fault.details}" if fault.message.startswith(_NO_HOST) else fault.message


def _store(
    api: ApiContext, run: BatchRun, members: list[Member], ready: Mapping[str, Server], connection: Connection
) -> None:
    """Store the members, and start the moves of those that are ready, unless the batch was paused meanwhile."""
    batch = move_batches.read(connection, run.subject, lock=True)
    if batch.status == "running":
        members = [
            _started(api, run, connection, batch, one, ready[one.server]) if one.server in ready else one
            for one in members
        ]
    move_batches.set_members(connection, batch.uuid, members)


def _started(
    api: ApiContext, run: BatchRun, connection: Connection, batch: Batch, member: Member, server: Server
) -> Member:
    """Return the member with its move. If its server has changed since it was examined, it goes on waiting."""
    kind, ctx = KINDS[batch.kind], _request(run)
    way = kind.ways[server.vm_state]
    params = Move(ids.new_uuid(), batch.host if kind.inwards else None, stopped=server.vm_state == states.STOPPED)
    if not servers.change(connection, server.uuid, {}, version=server.version):
        return member
    try:
        moves.add_record(connection, ctx, server, params, way.migration_type, way.status)
    except moves.ResizeUnconfirmed as error:
        return replace(member, status="stays", reason=error.text)
    child = accept(connection, api, ctx, run.database, server, actions.ROWS[way.action], params)
    connection.after_commit.append(partial(wake, api, run.database, child.id, ctx))
    return replace(member, status="moving", way=way.name, migration=params.migration, busy_since=None)


def _request(run: BatchRun) -> Context:
    """Return the administrator in a new request, because instance actions are known by the id of theirs."""
    own = {"request_id": ids.new_request_id(), "global_request_id": run.ctx.request_id}
    return from_message(run.ctx.to_message() | own, overwrite=False)


def ended(_api: ApiContext, run: BatchRun, failure: Failure | None = None) -> Write:
    """Return the batch is done, cancelled or failed. Servers that have not had their turn stay."""

    def write(connection: Connection) -> None:
        batch = move_batches.read(connection, run.subject, lock=True)
        status = "failed" if failure else "cancelled" if batch.status == "cancelling" else "done"
        reason = failure.text if failure else f"The {batch.kind} was cancelled."
        left = [
            replace(one, status="stays", reason=reason) if one.status == "waiting" else one for one in batch.servers
        ]
        move_batches.set_members(connection, batch.uuid, left)
        move_batches.set_status(connection, batch.uuid, status)

    return write
