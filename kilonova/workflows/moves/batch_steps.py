"""Functions shared by the workflows that run batches: `move_batch` and `recover_host`."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.move_batches import BUSY_TIMEOUT_S
from kilonova.core import clock, ids
from kilonova.core.context import Context, from_message
from kilonova.core.errors import Unavailable
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.db.queries import move_batches, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.move_batches import Batch, Member
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    Failure,
    NoParams,
    NoState,
    Run,
    Write,
)

BatchRun = Run[NoParams, NoState]

NO_HOST: Final = NoValidHost(reason="").text.strip()


def read_batch(api: ApiContext, run: BatchRun) -> Batch:
    """Return the batch that a workflow runs."""
    with api.cells.database(run.database).read() as connection:
        return move_batches.read(connection, run.subject)


def has_incoming_servers(api: ApiContext, run: BatchRun, batch: Batch) -> bool:
    """Return whether a server that was scheduled before the host was disabled is still arriving on that host."""
    node = hosts.get_node(api, batch.host)
    if node is None:
        return False
    try:
        claimed = set(api.placement.get_provider_allocations(node.uuid)) - {entry.server for entry in batch.servers}
    except Unavailable:
        return True
    incoming = servers.get_many(api.cells.database(run.database), sorted(claimed))
    return any(
        entry.task_state or entry.host == batch.host for entry in incoming if not (entry.deleted or entry.hidden)
    )


def mark_busy(member: Member, reason: str) -> Member:
    """Return the record of a server that waits for another action, or stays because that takes too long."""
    since = member.busy_since or clock.utcnow()
    status = member.status if clock.age(since) < BUSY_TIMEOUT_S else "stays"
    return replace(member, status=status, reason=reason, busy_since=since)


def get_failure_reason(api: ApiContext, run: BatchRun, migration: Migration) -> str:
    """Return why a migration has failed, from its server's fault."""
    server = migration.instance_uuid
    fault = servers.get_faults(api.cells.database(run.database), [server]).get(server)
    if fault is None or fault.created_at < migration.created_at:
        return f"Its migration has ended as {migration.status}."
    return f"{NO_HOST} {fault.details}" if fault.message.startswith(NO_HOST) else fault.message


def create_context(run: BatchRun) -> Context:
    """Return the batch's request context with a new request id, so that each move gets its own instance action."""
    request_ids = {"request_id": ids.new_request_id(), "global_request_id": run.ctx.request_id}
    return from_message(run.ctx.to_message() | request_ids, overwrite=False)


def on_end(_api: ApiContext, run: BatchRun, failure: Failure | None = None) -> Write:
    """Mark a batch of migrations as done, cancelled or failed. Servers not yet started stay on their host."""

    def write(connection: Connection) -> None:
        batch = move_batches.read(connection, run.subject, lock=True)
        status = "failed" if failure else "cancelled" if batch.status == "cancelling" else "done"
        reason = failure.text if failure else f"The {batch.kind if batch.host else 'rebalancing'} was cancelled."
        members = [_leave(entry, status, reason) if entry.status == "waiting" else entry for entry in batch.servers]
        move_batches.set_members(connection, batch.uuid, members)
        move_batches.set_status(connection, batch.uuid, status)

    return write


def _leave(member: Member, status: str, reason: str) -> Member:
    """Return the record of a server that is still waiting when its batch ends with a status."""
    if member.awaits_room and status != "cancelled":
        return replace(member, status="stays")
    return replace(member, status="stays", reason=reason, awaits_room=False, loses_protection=False)
