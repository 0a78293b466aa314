"""Workflow `recover_host`, in a host's cell: evacuates the protected servers of a host that is known to be off.

It runs a batch like a drain, with three differences. An evacuation cancels the server's task instead of waiting for it,
because that task cannot finish without the host. Servers start by priority. A failed evacuation is repeated,
and so is a failed start on the new host.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from msgspec.structs import replace

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.ha import modes, plan, protection, transitions
from kilonova.compute.servers import actions, migration_setup
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.evacuate import find_shelved_image
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import clock, ids, states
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
from kilonova.workflows.moves import batch_steps
from kilonova.workflows.moves.batch_steps import BatchRun

MAX_ATTEMPTS: Final = 5
_TRIES: Final = 30  # a quarter of an hour: if this workflow gives up, the servers stay down
_SOON_S, _POLL_S = 0.1, 0.5
_NOT_CANCELLED: Final = ("deleting", "soft-deleting")


@declare
def recover_host() -> Workflow[NoParams, NoState]:
    """Evacuate the protected servers of a fenced host. It ends when each has moved, or is named with a reason."""
    step = Step("evacuate", evacuate, NOTHING, why="Starts evacuations by priority, until none is left.", tries=_TRIES)
    return Workflow("recover_host", NoParams, NoState, (step,), on_done=on_end, on_failed=on_end)


@dataclass(frozen=True, slots=True)
class _Situation:
    """The rows that one call of the step has read. servers, evacuations: the unfinished ones, by server."""

    batch: Batch
    servers: Mapping[str, Server]
    evacuations: Mapping[str, Migration]
    shared_storage: bool
    forced_down: bool


def evacuate(api: ApiContext, run: BatchRun) -> Outcome[NoState]:
    """Check the evacuations in progress, and start more within the limits of the host and the cell."""
    batch = batch_steps.read_batch(api, run)
    # This comes before the list of servers, so that one that arrives in between is in one of the two.
    expects_more = not _list_unfinished(batch.servers) and batch_steps.has_incoming_servers(api, run, batch)
    known = {member.server for member in batch.servers}
    on_host = plan.list_servers(api, api.cells.database(run.database), batch.host)
    members = [*batch.servers, *(plan.build_member(api, server) for server in on_host if server.uuid not in known)]
    now = _read_situation(api, run, batch, members)
    members = [_follow(api, run, now, member) if member.status == "moving" else member for member in members]
    members = [_check(api, run, now, member) if member.status == "waiting" else member for member in members]
    members.sort(key=lambda member: -(member.priority or 0))
    ready = {
        member.server: _prepare(api, run, now.servers[member.server], member) for member in _select(api, now, members)
    }
    if ready or tuple(members) != batch.servers:
        return Parked((), _SOON_S, partial(_store, api, run, members, ready))
    if batch.status == "cancelling":
        is_over = not any(member.status == "moving" for member in members)
    else:
        is_over = not (_list_unfinished(members) or expects_more)
    return Done() if is_over else Parked((), _POLL_S)


def _list_unfinished(members: Sequence[Member]) -> list[str]:
    return [member.server for member in members if member.status in ("waiting", "moving")]


def _read_situation(api: ApiContext, run: BatchRun, batch: Batch, members: Sequence[Member]) -> _Situation:
    database = api.cells.database(run.database)
    with database.read() as connection:  # before the servers, whose rows change when an evacuation ends
        under_way = {
            row.instance_uuid: row
            for row in migrations.list_unfinished(connection)
            if row.migration_type == "evacuation" and row.status != "done"
        }
    found = {server.uuid: server for server in servers.get_many(database, _list_unfinished(members))}
    agent = hosts.get_agent_uncached(api, batch.host)
    return _Situation(
        batch,
        {uuid: server for uuid, server in found.items() if not server.deleted},
        under_way,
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
        remark = "It is stopped, because it was not running." if member.stopped else None
        return replace(member, status="moved", destination=migration.dest_compute, reason=remark)
    reason = batch_steps.get_failure_reason(api, run, migration)
    is_final = member.attempts >= MAX_ATTEMPTS and server.host == now.batch.host
    failed = replace(member, destination=None, reason=reason, busy_since=clock.utcnow())
    return replace(failed, status="stays" if is_final else "waiting")


def _check(api: ApiContext, run: BatchRun, now: _Situation, member: Member) -> Member:
    """Return the updated record of a waiting server. It can be evacuated if it is still waiting, without a reason."""
    server = now.servers.get(member.server)
    if server is None:
        return replace(member, status="gone", reason=None)
    if server.host != now.batch.host:
        return _check_departed(api, run, member, server)
    member = replace(member, priority=plan.build_member(api, server).priority)  # its policy may have changed
    if (runs := protection.get_requested_power(server)) is not None:
        member = replace(member, stopped=not runs)
    if server.uuid in now.evacuations:
        return batch_steps.mark_busy(member, "It is being evacuated already.")
    if server.task_state in _NOT_CANCELLED or (server.task_state and server.launched_at is None):
        return batch_steps.mark_busy(member, f"Its task_state is {server.task_state}.")
    if not now.forced_down:
        return replace(member, status="stays", reason="Its host is no longer forced down.")
    if _awaits_retry(api, member):
        return member
    reason = protection.find_obstacle(api, api.cells.database(run.database), server, shared_storage=now.shared_storage)
    return replace(member, status="stays" if reason else "waiting", reason=reason, busy_since=None)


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
    return member if _awaits_retry(api, member) else replace(member, reason=None)


def _awaits_retry(api: ApiContext, member: Member) -> bool:
    failed_at = member.busy_since if member.attempts else None
    return failed_at is not None and clock.age(failed_at) < api.settings.recovery_retry_interval


def _select(api: ApiContext, now: _Situation, members: Sequence[Member]) -> list[Member]:
    """Return the servers to evacuate now. None starts before those of a higher priority have claimed their hosts."""
    moving = [member for member in members if member.status == "moving"]
    ready = [member for member in members if member.status == "waiting" and member.reason is None]
    unplaced = [*ready, *(member for member in moving if member.destination is None)]
    highest = max((member.priority or 0 for member in unplaced), default=0)
    room = min(now.batch.parallel - len(moving), api.settings.max_evacuations - len(now.evacuations))
    is_running = now.batch.status == "running"
    return [member for member in ready if (member.priority or 0) == highest][: max(0, room) if is_running else 0]


def _prepare(api: ApiContext, run: BatchRun, server: Server, member: Member) -> tuple[Server, Move]:
    """Return a server with the parameters of its evacuation. A host without its disks refuses it, if it needs them."""
    needs_files = protection.needs_its_files(api.settings, api.cells.database(run.database), server)
    image = find_shelved_image(api, server)
    return server, Move(ids.new_uuid(), stopped=member.stopped, root_image=image, on_shared_storage=needs_files or None)


def _store(
    api: ApiContext,
    run: BatchRun,
    members: list[Member],
    ready: Mapping[str, tuple[Server, Move]],
    connection: Connection,
) -> None:
    batch = move_batches.read(connection, run.subject, lock=True)
    if batch.status == "running":
        members = [
            _start(api, run, connection, each, *ready[each.server]) if each.server in ready else each
            for each in members
        ]
    move_batches.set_members(connection, batch.uuid, members)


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
    return replace(member, status="moving", way=plan.WAY, migration=move.migration, attempts=member.attempts + 1)


def on_end(api: ApiContext, run: BatchRun, failure: Failure | None = None) -> Write:
    """End the batch, and the recovery: as done if no protected server is left, or else as incomplete or cancelled."""
    host, end_batch = batch_steps.read_batch(api, run).host, batch_steps.on_end(api, run, failure)

    def write(connection: Connection) -> None:
        latest = host_recoveries.find_latest(connection, host)
        recovery = latest and host_recoveries.lock(connection, latest.uuid)  # before the batch, as an order does
        end_batch(connection)
        if recovery is not None and recovery.batch == run.subject:
            transitions.set_status(connection, api, recovery, *_summarize(move_batches.read(connection, run.subject)))

    return write


def _summarize(batch: Batch) -> tuple[str, str]:
    """Return the final status of a recovery, and its reason."""
    moved = sum(member.status == "moved" for member in batch.servers)
    left = [member for member in batch.servers if member.status in ("stays", "moving")]
    protected = sum(member.priority is not None for member in left)
    status = "cancelled" if batch.status == "cancelled" else "done"
    reason = f"Servers evacuated: {moved}. Not recovered: {protected} protected, {len(left) - protected} unprotected."
    return "incomplete" if batch.status == "failed" or (protected and status == "done") else status, reason
