"""Starts, shows and controls a rebalancing, which is one move batch in each cell. Only the latest one is kept."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from functools import partial
from typing import Final

import msgspec

from kilonova.bus.notifications import wrap_versioned
from kilonova.cells.cell_databases import Cell
from kilonova.compute import move_limits, rebalance_plan
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.move_batches import STATUS_BY_COMMAND
from kilonova.compute.rebalance_plan import RebalanceRequest
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, NotFound
from kilonova.db.queries import hosts, move_batches, takeover
from kilonova.db.queries.move_batches import NO_HOST, UNFINISHED, Batch, Member
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS, NewWorkflow

_STATUSES: Final = ("running", "paused", "cancelling", "failed", "cancelled", "done")
"""The statuses of batches. A rebalancing has the first one that any of its batches has."""


class RebalanceNotFound(NotFound):
    """The cloud has had no rebalancing."""

    code, message = "never_rebalanced", "The cloud has not been rebalanced."


class RebalanceStatusConflict(Conflict):
    """The status of the latest rebalancing does not allow the request."""

    code, message = "rebalance_in_the_way", "Cannot {do}: the latest rebalancing is {status}."


class TakeoverUnfinished(Conflict):
    """A rebalancing was requested between the switch from Nova and the end of the takeover."""

    code = "rebalance_during_takeover"
    message = "Cannot rebalance while the takeover from Nova is unfinished. Run `kilonova import finish` first."


class Rebalance(msgspec.Struct, frozen=True):
    """A rebalancing, with the fields of a `Batch`. servers: its moves."""

    goal: str
    status: str
    parallel: int
    started_at: datetime
    servers: tuple[Member, ...]


def start(
    api: ApiContext, ctx: Context, request: RebalanceRequest, parallel: int | None = None, *, min_age: float = 0.0
) -> Rebalance:
    """Plan a rebalancing, and start its moves.

    parallel: the maximum number of concurrent moves in each cell.
    min_age: the seconds that must have passed since the latest rebalancing started.

    Raises RebalanceStatusConflict, TakeoverUnfinished, ParallelAboveLimit and the errors of `rebalance_plan.plan`.
    """
    move_limits.check_parallel(api.settings, parallel, one_host=False)
    if takeover.is_unfinished(api.cells.api):
        raise TakeoverUnfinished
    earlier = _list_batches(api)
    _check_ended([row[1:] for row in earlier], min_age)
    plan = rebalance_plan.plan(api, ctx, request)
    with api.cells.api.read() as connection:
        cell_by_host = dict(hosts.list_mappings(connection))
    moves, now = [member for member in plan.servers if member.status == "waiting"], clock.utcnow()
    parallel, batches = parallel or api.settings.rebalance_parallel, []
    for cell in sorted(api.cells, key=lambda cell: cell.uuid):  # so that concurrent requests meet in the same cell
        if (cell.name or cell.uuid) not in plan.unreachable_cells:
            members = tuple(member for member in moves if cell_by_host.get(member.source or "") == cell.uuid)
            batches.append(
                Batch(ids.new_uuid(), plan.goal, NO_HOST, "running" if members else "done", parallel, members)
            )
            _insert(api, ctx, cell, batches[-1], now, [batch.uuid for _, batch, _ in earlier])
    return _merge(batches, now) if batches else Rebalance(plan.goal, "done", parallel, now, ())


def _check_ended(batches: Sequence[tuple[Batch, datetime]], min_age: float) -> None:
    for batch, started_at in batches:
        if batch.status in UNFINISHED or (min_age and clock.age(started_at) < min_age):
            raise RebalanceStatusConflict(do="rebalance", status=batch.status)


def _insert(api: ApiContext, ctx: Context, cell: Cell, batch: Batch, now: datetime, earlier: Sequence[str]) -> None:
    """Replace a cell's batch, unless another request has done so since the `earlier` batches were read."""
    with cell.database.write() as connection:
        move_batches.lock_cell(connection)
        for other, _ in move_batches.list_rebalancing(connection):
            if other.uuid not in earlier:
                raise RebalanceStatusConflict(do="rebalance", status=other.status)
        move_batches.delete_for_host(connection, NO_HOST)
        move_batches.insert(connection, batch, now)
        if batch.servers:
            workflow = NewWorkflow(batch.uuid, "move_batch", batch.uuid, NO_PARAMS, ctx.to_message())
            journal.insert(connection, journal.CELL, workflow)
    if batch.servers:
        notify(api, ctx, "start", cell.uuid, batch)
        wake(api, cell.uuid, batch.uuid, ctx)


def _list_batches(api: ApiContext) -> list[tuple[Cell, Batch, datetime]]:
    """Return the batches of the latest rebalancing in the cells that can be read, each with its start."""
    rows = [(cell, *row) for cell, found in read_each(api, move_batches.list_rebalancing) for row in found or ()]
    return sorted(rows, key=lambda row: row[2])


def _merge(batches: Sequence[Batch], started_at: datetime) -> Rebalance:
    status = min((batch.status for batch in batches), key=_STATUSES.index)
    members = tuple(member for batch in batches for member in batch.servers)
    return Rebalance(batches[-1].kind, status, batches[-1].parallel, started_at, members)


def find_latest(api: ApiContext) -> Rebalance | None:
    """Return the latest rebalancing, or None if there has been none."""
    if not (rows := _list_batches(api)):
        return None
    latest = rows[-1][2]  # a cell that was unreachable then has an older batch
    return _merge([batch for _, batch, at in rows if at == latest or batch.status in UNFINISHED], latest)


def get_latest(api: ApiContext) -> Rebalance:
    """Return the latest rebalancing. Raises RebalanceNotFound."""
    if (latest := find_latest(api)) is None:
        raise RebalanceNotFound
    return latest


def control(api: ApiContext, ctx: Context, command: str) -> Rebalance:
    """Pause, resume or cancel the latest rebalancing. Raises RebalanceNotFound and RebalanceStatusConflict."""
    changed = False
    for cell, batch, _ in _list_batches(api):
        with cell.database.write() as connection:
            here = move_batches.set_status(connection, batch.uuid, STATUS_BY_COMMAND[command], ("running", "paused"))
        if here:
            changed = True
            wake(api, cell.uuid, batch.uuid, ctx)
    latest = get_latest(api)
    if not changed:
        raise RebalanceStatusConflict(do=command, status=latest.status)
    return latest


def notify(api: ApiContext, ctx: Context, phase: str, cell: str, batch: Batch) -> None:
    """Send `rebalance.start` or `rebalance.end` for a cell's batch, with the number of moves in each status."""
    counts = Counter(member.status for member in batch.servers)
    fields = {"uuid": batch.uuid, "cell": cell, "goal": batch.kind, "status": batch.status, "moves": len(batch.servers)}
    fields |= {status: counts[status] for status in ("moved", "stays", "gone")}
    payload = partial(wrap_versioned, "RebalancePayload", "1.0", fields)
    publisher = f"nova-conductor:{api.settings.host}"
    is_error = batch.status == "failed" or any(member.harmed_by for member in batch.servers)
    api.notifications.send(f"rebalance.{phase}", payload, publisher, versioned=True, ctx=ctx, error=is_error)
