"""Batches of moves: a drain takes all servers off a host, and a restore brings them back.

A row of KINDS says which servers a batch moves, where to and by which actions. `workflows.moves.batch` does the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from kilonova.bus.calls import PlanMoves, plan_moves
from kilonova.compute import hosts, services
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, moves
from kilonova.compute.servers.moves import Move
from kilonova.compute.waking import wake
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.server import Server
from kilonova.db.queries import host_use, journal, move_batches, servers
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.move_batches import UNFINISHED, Batch, Member
from kilonova.db.queries.new_workflow import NO_PARAMS, NewWorkflow
from kilonova.db.queries.services import set_disabled
from kilonova.sql.connection import Connection

PARALLEL: Final = 2
"""Moves at once by default: one is prepared while the other is sent."""


class NeverDrained(NotFound):
    """The host has no batch."""

    code, message = "never_drained", "Host {host} has not been drained."


class BatchInTheWay(Conflict):
    """The status of the host's last batch does not allow the request."""

    code, message = "batch_in_the_way", "Cannot {do}: the {kind} of host {host} is {status}."


class HostNotUp(Conflict):
    """Servers can be migrated only from and to a host whose agent is up."""

    code, message = "host_not_up", "Host {host} is down. Start its agent, or evacuate its servers."


@dataclass(frozen=True, slots=True)
class Way:
    """How a server is moved. action: its row. migration_type, status: of its new migration record."""

    name: str
    action: str
    migration_type: str
    status: str


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of batch.

    chosen(connection, host): the servers to move, name by uuid; it is asked again while the batch runs. ways: by
    vm_state. inwards: the host is enabled and is their destination; else it is disabled and they leave it.
    """

    chosen: Callable[[Connection, str], dict[str, str]]
    ways: Mapping[str, Way]
    inwards: bool = False


def _on_host(connection: Connection, host: str) -> dict[str, str]:
    return {one.uuid: one.display_name for one in host_use.servers_on(connection, [host]).get(host, ())}


def _drained(connection: Connection, host: str) -> dict[str, str]:
    """Return the servers that drains have taken away, and that no restore has brought back."""
    away: dict[str, str] = {}
    for batch in move_batches.of_host(connection, host):
        for member in batch.servers:
            if batch.kind == "drain" and member.status in ("moving", "moved"):
                away[member.server] = member.name
            elif batch.kind == "restore" and member.status in ("moved", "gone"):
                away.pop(member.server, None)
    return away


_LIVE: Final = Way("live", "os-migrateLive", "live-migration", "accepted")
_COLD: Final = Way("cold", "migrate", "migration", "pre-migrating")
_WITHOUT_DOWNTIME: Final = {states.ACTIVE: _LIVE, states.PAUSED: _LIVE, states.STOPPED: _COLD}

KINDS: Final = {
    "drain": Kind(_on_host, _WITHOUT_DOWNTIME),
    "restore": Kind(_drained, _WITHOUT_DOWNTIME, inwards=True),
}
ORDERS: Final = {"pause": "paused", "resume": "running", "cancel": "cancelling"}
"""What an administrator can tell an unfinished batch, and its status then. Moves under way go on to their end."""

_CURES: Final = {
    states.SUSPENDED: "resume it",
    states.RESCUED: "unrescue it",
    states.RESIZED: "confirm or revert its resize",
    states.SHELVED: "offload it",
    states.SOFT_DELETED: "restore it or delete it for good",
    states.ERROR: "reboot or stop it",
    states.BUILDING: "wait until it is built",
}


def obstacle(api: ApiContext, ctx: Context, kind: Kind, server: Server) -> str | None:
    """Why a server cannot be moved, in a sentence; None if it can, as soon as it has no task."""
    if server.vm_state not in kind.ways:
        return f"Its vm_state is {server.vm_state}: {_CURES.get(server.vm_state, 'change that')} first."
    try:
        actions.check(api, actions.ROWS[kind.ways[server.vm_state].action], replace(server, task_state=None), ctx)
    except (Conflict, Invalid) as error:
        return error.text
    return None


def plan_drain(api: ApiContext, ctx: Context, host: str) -> list[Member]:
    """Where the servers of a host would go now, one after the other. Changes nothing. Raises HostNotFound."""
    cell, kind = hosts.cell_of(api, host), KINDS["drain"]
    found = sorted(servers.on_host(cell.database, host), key=lambda server: server.id)
    reasons = {server.uuid: obstacle(api, ctx, kind, server) for server in found}
    specs = {one.uuid: moves.request_spec(api, one, cell.uuid, Move()) for one in found if reasons[one.uuid] is None}
    planned = api.bus.call(plan_moves, PlanMoves(specs), ctx=ctx)
    return [
        Member(one.uuid, one.display_name, way=kind.ways[one.vm_state].name, destination=planned.hosts[one.uuid])
        if one.uuid in planned.hosts
        else Member(one.uuid, one.display_name, "stays", reason=reasons[one.uuid] or planned.reasons[one.uuid])
        for one in found
    ]


def start(api: ApiContext, ctx: Context, host: str, kind: str, parallel: int = PARALLEL) -> Batch:
    """Disable or enable a host, and start a batch. Raises HostNotFound, HostNotUp, NeverDrained and BatchInTheWay."""
    service, cell = services.on_host(api, host, COMPUTE)
    if not services.listed(api, service).up:
        raise HostNotUp(host=host)
    batch, inwards = Batch(ids.new_uuid(), kind, service.host, "running", parallel), KINDS[kind].inwards
    with cell.database.write() as connection:
        # First, because the lock of this row lets only one of two requests pass.
        set_disabled(connection, service.id, disabled=not inwards, reason=service.disabled_reason or "drained")
        earlier = move_batches.of_host(connection, batch.host)
        if earlier and earlier[-1].status in UNFINISHED:
            raise BatchInTheWay(do=kind, kind=earlier[-1].kind, host=host, status=earlier[-1].status)
        if inwards and not earlier:
            raise NeverDrained(host=host)
        if earlier and not inwards and (earlier[-1].kind, earlier[-1].status) == ("restore", "done"):
            move_batches.delete_of(connection, batch.host)
        move_batches.insert(connection, batch)
        new = NewWorkflow(batch.uuid, "move_batch", batch.uuid, NO_PARAMS, ctx.to_message())
        journal.insert(connection, journal.CELL, new)
    wake(api, cell.uuid, batch.uuid, ctx)
    return batch


def last(api: ApiContext, host: str) -> Batch:
    """Return the newest batch of a host. Raises HostNotFound and NeverDrained."""
    with hosts.cell_of(api, host).database.read() as connection:
        found = move_batches.of_host(connection, host)
    if not found:
        raise NeverDrained(host=host)
    return found[-1]


def steer(api: ApiContext, ctx: Context, host: str, order: str) -> Batch:
    """Give a host's batch one of ORDERS. Raises BatchInTheWay and the errors of `last`."""
    batch, cell = last(api, host), hosts.cell_of(api, host)
    with cell.database.write() as connection:
        changed = move_batches.set_status(connection, batch.uuid, ORDERS[order], ("running", "paused"))
        batch = move_batches.read(connection, batch.uuid)
    if not changed:
        raise BatchInTheWay(do=order, kind=batch.kind, host=host, status=batch.status)
    wake(api, cell.uuid, batch.uuid, ctx)
    return batch
