"""Workflow `recover_host`, in a host's cell: evacuates the protected servers of a host that is known to be off.

It runs a batch like a drain, with three differences. An evacuation cancels the server's task instead of waiting for it,
because that task cannot finish without the host. Servers get their hosts from a plan, by priority. A failed
evacuation is repeated, and so is a failed start on the new host.

The workflow ends if only servers without room are left. `compute.ha.leftovers` starts another when there is some.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.ha import leftovers, modes, plan, protection, transitions
from kilonova.compute.ha.destinations import LACKS_FILES, MAX_ATTEMPTS, Choice, get_rank
from kilonova.compute.servers import actions, migration_setup
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.evacuate import find_shelved_image
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import clock, ids, states
from kilonova.core.data_classes import dataclass
from kilonova.core.server import Server
from kilonova.db.queries import host_recoveries, migrations, move_batches, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.move_batches import Batch, Member
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    NOTHING,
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
from kilonova.workflows.moves import batch_steps, recovery_order
from kilonova.workflows.moves.batch_steps import BatchRun

_TRIES: Final = 30  # a quarter of an hour: if this workflow gives up, the servers stay down
_SOON_S, _POLL_S, _PLAN_S = 0.1, 0.5, 2.0

_Starts = dict[str, tuple[Server, Move]]


@declare
def recover_host() -> Workflow[NoParams, NoState]:
    """Evacuate the protected servers of a fenced host. It ends when each has moved, or is named with a reason."""
    step = Step("evacuate", evacuate, NOTHING, why="Starts evacuations by priority, until none is left.", tries=_TRIES)
    return Workflow("recover_host", NoParams, NoState, (step,), on_done=on_end, on_failed=on_end)


@dataclass(frozen=True, slots=True)
class _Situation:
    """The rows that one call of the step has read.

    servers, evacuations: the unfinished ones, by server.
    known_evacuations: the uuids of the migrations that a plan accounts for.
    """

    batch: Batch
    servers: Mapping[str, Server]
    evacuations: Mapping[str, Migration]
    known_evacuations: frozenset[str]
    shared_storage: bool
    forced_down: bool


def evacuate(api: ApiContext, run: BatchRun) -> Outcome[NoState]:
    """Check the evacuations in progress, and start more within the limits of the host and the cell."""
    batch = batch_steps.read_batch(api, run)
    # This comes before the list of servers, so that one that arrives in between is in one of the two.
    expects_more = not _has_work(batch.servers) and batch_steps.has_incoming_servers(api, run, batch)
    known = {member.server for member in batch.servers}
    on_host = plan.list_servers(api, api.cells.database(run.database), batch.host)
    members = [*batch.servers, *(plan.build_member(api, server) for server in on_host if server.uuid not in known)]
    now = _read_situation(api, run, batch, members)
    members = [_follow(api, run, now, member) if member.status == "moving" else member for member in members]
    members = [_check(api, run, now, member) if member.status == "waiting" else member for member in members]
    members.sort(key=get_rank)
    ready = _select(api, run, now, members) if batch.status == "running" else {}
    if ready or tuple(members) != batch.servers:
        return Parked((), _SOON_S, partial(_store, api, run, now, members, ready))
    if any(member.status == "moving" for member in members):
        return Parked((), _POLL_S)
    is_over = batch.status == "cancelling" or not (_has_work(members) or expects_more)
    return Done() if is_over else Parked((), min(_PLAN_S, api.settings.recovery_retry_interval))


def _has_work(members: Sequence[Member]) -> bool:
    return any(each.status == "moving" or (each.status == "waiting" and not each.awaits_room) for each in members)


def _list_unfinished(members: Sequence[Member]) -> list[str]:
    return [member.server for member in members if member.status in ("waiting", "moving")]


def _list_evacuations(connection: Connection) -> list[Migration]:
    """Return the evacuations in progress, and those whose old host has not returned."""
    return [row for row in migrations.list_unfinished(connection) if row.migration_type == plan.WAY]


def _read_situation(api: ApiContext, run: BatchRun, batch: Batch, members: Sequence[Member]) -> _Situation:
    database = api.cells.database(run.database)
    with database.read() as connection:  # before the servers, whose rows change when an evacuation ends
        rows = _list_evacuations(connection)
    found = {server.uuid: server for server in servers.get_many(database, _list_unfinished(members))}
    agent = hosts.get_agent_uncached(api, batch.host)
    return _Situation(
        batch,
        {uuid: server for uuid, server in found.items() if not server.deleted},
        {row.instance_uuid: row for row in rows if row.status != "done"},
        frozenset(row.uuid for row in rows),
        modes.load(api.cells.api).get(batch.host).shared_storage,
        agent is not None and agent.forced_down,
    )


def _follow(api: ApiContext, run: BatchRun, now: _Situation, member: Member) -> Member:
    """Return the record of a server whose evacuation has started, updated from that evacuation."""
    if (running := now.evacuations.get(member.server)) is not None and running.uuid == member.migration:
        return replace(member, destination=running.dest_compute)
    with api.cells.database(run.database).read() as connection:
        migration = migrations.get(connection, member.migration or "")
    server = now.servers.get(member.server)
    if server is None or migration is None:
        return replace(member, status="gone", reason=None)
    if migration.status in ("done", "completed") and server.vm_state != states.ERROR:
        remarks = ["It is stopped, because it was not running."] if member.stopped else []
        remarks += [protection.PROTECTION_LOST] if member.loses_protection else []
        moved = replace(member, status="moved", destination=migration.dest_compute, busy_since=None)
        return replace(moved, reason=" ".join(remarks) or None)
    return _record_failure(member, server, migration.dest_compute, batch_steps.get_failure_reason(api, run, migration))


def _record_failure(member: Member, server: Server, host: str | None, reason: str) -> Member:
    """Return the record of a server whose evacuation has failed. A lack of room or files does not use up an attempt."""
    member = replace(member, status="waiting", destination=None, reason=reason, busy_since=clock.utcnow())
    if server.host == member.source:
        member = replace(member, loses_protection=False)
    if host and LACKS_FILES in reason:
        return replace(member, refused_by=(*member.refused_by, host), attempts=member.attempts - 1)
    if host and host not in member.failed_on:
        member = replace(member, failed_on=(*member.failed_on, host))
    if reason.startswith(batch_steps.NO_HOST):
        return replace(member, awaits_room=True, attempts=member.attempts - 1)
    is_final = min(member.attempts, len(member.failed_on)) >= MAX_ATTEMPTS and server.host == member.source
    return replace(member, status="stays" if is_final else "waiting", failure=reason)


def _check(api: ApiContext, run: BatchRun, now: _Situation, member: Member) -> Member:
    """Return the updated record of a waiting server."""
    server, checked = now.servers.get(member.server), replace(member, awaits_room=False)
    if server is None:
        return replace(checked, status="gone", reason=None)
    if server.host != now.batch.host:
        return _check_departed(api, run, checked, server)
    fresh = plan.build_member(api, server)  # its policy may have changed, and its user may have stopped it
    is_known = server.vm_state != states.ERROR or protection.get_requested_power(server) is not None
    checked = replace(checked, priority=fresh.priority, stopped=fresh.stopped if is_known else member.stopped)
    if task := _find_task(now, server):
        return batch_steps.mark_busy(checked, task)
    if not now.forced_down:
        return replace(checked, status="stays", reason="Its host is no longer forced down.")
    if reason := protection.find_obstacle(
        api, api.cells.database(run.database), server, shared_storage=now.shared_storage
    ):
        return replace(checked, status="stays", reason=reason, busy_since=None)
    return replace(checked, awaits_room=member.awaits_room)


def _find_task(now: _Situation, server: Server) -> str | None:
    """Return the task of a server that its recovery must wait for."""
    if server.uuid in now.evacuations:
        return "It is being evacuated already."
    if server.task_state in plan.NOT_CANCELLED or (server.task_state and server.launched_at is None):
        return f"Its task_state is {server.task_state}."
    return None


def _check_departed(api: ApiContext, run: BatchRun, member: Member, server: Server) -> Member:
    """Return the record of a server that has left the failed host. One that has failed to start there is rebooted."""
    member = replace(member, destination=server.host)
    if server.task_state is not None:
        return batch_steps.mark_busy(member, f"Its task_state is {server.task_state}.")
    if server.vm_state != states.ERROR:
        return replace(member, status="moved" if member.way else "gone", reason=None)
    agent = hosts.get_agent_uncached(api, server.host or "")
    if member.stopped or member.priority is None or member.attempts >= MAX_ATTEMPTS or agent is None or not agent.up:
        fault = servers.get_faults(api.cells.database(run.database), [server.uuid]).get(server.uuid)
        reason = f"It has left the host, but is in ERROR. {fault.message if fault else ''}".strip()
        return replace(member, status="stays", reason=reason)
    return member if recovery_order.awaits_retry(api, member) else replace(member, reason=None)


def _select(api: ApiContext, run: BatchRun, now: _Situation, members: list[Member]) -> _Starts:
    """Return the servers to evacuate or reboot now, and update the records of the waiting ones from a new plan."""
    moving = [member for member in members if member.status == "moving"]
    slots = min(now.batch.parallel - len(moving), api.settings.max_evacuations - len(now.evacuations))
    waiting = [(member, now.servers[member.server]) for member in members if member.status == "waiting"]
    ready = {
        server.uuid: (server, Move())
        for member, server in waiting
        if server.host != member.source and not member.reason
    }
    needing = {one.uuid: one for _, one in waiting if one.host == now.batch.host and not _find_task(now, one)}
    unblocked = (member for member in recovery_order.list_unblocked(members) if member.server in needing)
    if slots > 0 and any(not (member.awaits_room and moving) for member in unblocked):
        planned = plan.make(api, run.ctx, run.database, now.batch.host, members, needing)
        members[:] = [_apply(api, each, planned.choices.get(each.server)) for each in members]
        for member in recovery_order.list_next(api, (*members, *planned.rivals), planned.choices):
            if server := needing.get(member.server):
                move = _build_move(api, server, member, planned.choices[server.uuid], planned.fenced)
                ready[server.uuid] = server, move
    return dict(list(ready.items())[: max(0, slots)])


def _apply(api: ApiContext, member: Member, choice: Choice | None) -> Member:
    """Return a server's record with the result of a plan."""
    if choice is None:
        return member
    if choice.spec is None:
        return replace(member, status="stays", reason=choice.reason, awaits_room=False)
    if choice.host is None:
        return replace(member, reason=choice.reason, awaits_room=True, loses_protection=False)
    member = replace(member, group=choice.group, loses_protection=choice.loses_protection)
    if recovery_order.is_delayed(api, member, choice.host):
        return member
    return replace(member, reason=None, awaits_room=False)


def _build_move(api: ApiContext, server: Server, member: Member, choice: Choice, fenced: tuple[str, ...]) -> Move:
    """Return the parameters of a server's evacuation. A host without its disks refuses it, if it needs them."""
    return Move(
        ids.new_uuid(),
        choice.host,
        stopped=member.stopped,
        root_image=find_shelved_image(api, server),
        on_shared_storage=choice.needs_files or None,
        failed_hosts=fenced if member.group else (),
    )


def _store(
    api: ApiContext, run: BatchRun, now: _Situation, members: list[Member], ready: _Starts, connection: Connection
) -> None:
    ready = ready and _omit_outdated(connection, now, ready)
    batch = move_batches.read(connection, run.subject, lock=True)
    if batch.status == "running":
        members = [
            _start(api, run, connection, each, *ready[each.server]) if each.server in ready else each
            for each in members
        ]
    move_batches.set_members(connection, batch.uuid, members)


def _omit_outdated(connection: Connection, now: _Situation, ready: _Starts) -> _Starts:
    """Leave for the next plan the servers whose destination another recovery has chosen meanwhile."""
    host_recoveries.lock_evacuating(connection)  # `ha cancel` also locks a recovery before its batch
    added = (row for row in _list_evacuations(connection) if row.uuid not in now.known_evacuations)
    taken = {row.dest_compute for row in added if row.dest_compute}
    return {uuid: (server, move) for uuid, (server, move) in ready.items() if move.to_host not in taken}


def _start(
    api: ApiContext, run: BatchRun, connection: Connection, member: Member, server: Server, move: Move
) -> Member:
    """Start a server's evacuation, or its reboot on another host, unless it has changed since it was checked."""
    if not servers.update(connection, server.uuid, {}, version=server.version):
        return member
    ctx, locked = batch_steps.create_context(run), servers.read(connection, server.uuid) or server
    if locked.host != member.source:
        child = accept_action(connection, api, ctx, run.database, locked, actions.ROWS["reboot-hard"], NO_PARAMS)
        connection.after_commit.append(partial(wake, api, run.database, child.id, ctx))
        return replace(member, reason="It is being rebooted.", attempts=member.attempts + 1, busy_since=clock.utcnow())
    migration_setup.add_record(connection, ctx, locked, move, "evacuation", "accepted")
    child = accept_action(connection, api, ctx, run.database, locked, protection.ACTION, move)
    connection.after_commit.append(partial(wake, api, run.database, child.id, ctx))
    member = replace(member, status="moving", way=plan.WAY, migration=move.migration, destination=move.to_host)
    return replace(member, attempts=member.attempts + 1, busy_since=clock.utcnow())


def on_end(api: ApiContext, run: BatchRun, failure: Failure | None = None) -> Write:
    """End the batch, and the recovery: as done if no protected server is left, or else as incomplete or cancelled."""
    host, end_batch = batch_steps.read_batch(api, run).host, batch_steps.on_end(api, run, failure)

    def write(connection: Connection) -> None:
        latest = host_recoveries.find_latest(connection, host)
        # `ha cancel` also locks a recovery before its batch. The opposite order here could deadlock with it.
        recovery = latest and host_recoveries.lock(connection, latest.uuid)
        end_batch(connection)
        if recovery is not None and recovery.batch == run.subject:
            batch = move_batches.read(connection, run.subject)
            leftovers.mark_down(connection, host, batch.servers)
            transitions.set_status(connection, api, recovery, *_summarize(batch))

    return write


def _summarize(batch: Batch) -> tuple[str, str]:
    """Return the final status of a recovery, and its reason."""
    is_left = any(member.status in ("stays", "moving") and member.priority is not None for member in batch.servers)
    status = "cancelled" if batch.status == "cancelled" else "incomplete" if is_left else "done"
    return "incomplete" if batch.status == "failed" else status, leftovers.summarize(batch.servers)
