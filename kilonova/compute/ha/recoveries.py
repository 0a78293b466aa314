"""An operator's view of host recoveries, and the orders that open, confirm, repeat or cancel one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.ha import modes, transitions
from kilonova.core import clock, host_faults, ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, NotFound
from kilonova.core.releases import is_older
from kilonova.db.queries import host_recoveries, move_batches
from kilonova.db.queries import hosts as host_rows
from kilonova.db.queries.host_recoveries import EVACUATING, INCOMPLETE, OPEN, PENDING, Event, Recovery
from kilonova.db.queries.move_batches import Member
from kilonova.sql.connection import Connection

_REPORTS_ALL_FAULTS: Final = "0.3.0"  # the first release of agents that do


class RecoveryNotFound(NotFound):
    """The host has never stopped reporting while it had high availability."""

    code, message = "recovery_not_found", "Host {host} has no recovery."


class RecoveryConflict(Conflict):
    """The state of a recovery or of its host does not allow an operator's order."""

    code, message = "recovery_conflict", "The recovery of host {host} is {status}, and cannot take this order: {why}."


class FencingRefused(Conflict):
    """The state of a host does not allow the order to fence it."""

    code, message = "fencing_refused", "Host {host} is not fenced: {why}."


class Progress(NamedTuple):
    """A recovery with the status of each server, once it evacuates.

    current: it is open or incomplete, or its host has sent no heartbeat since.
    """

    recovery: Recovery
    servers: tuple[Member, ...]
    current: bool

    @property
    def needs_operator(self) -> bool:
        """Whether protected servers may be down, or unmanageable, until an operator acts."""
        lacks_room = self.recovery.status == EVACUATING and any(member.awaits_room for member in self.servers)
        return lacks_room or (self.current and self.recovery.status in transitions.NEEDS_OPERATOR)


def list_latest(api: ApiContext) -> tuple[list[Progress], list[str]]:
    """Return the latest recovery of each host, and the names of the cells that are unreachable."""
    results = list(read_each(api, lambda connection: _read(connection, host_recoveries.list_latest(connection))))
    found = [progress for _, of_cell in results for progress in of_cell or ()]
    return found, [cell.name or cell.uuid for cell, of_cell in results if of_cell is None]


def get_latest(api: ApiContext, host: str) -> Progress:
    """Return a host's latest recovery. Raises HostNotFound and RecoveryNotFound."""
    with hosts.get_cell(api, host).database.read() as connection:
        if (recovery := host_recoveries.find_latest(connection, host)) is None:
            raise RecoveryNotFound(host=host)
        return _read(connection, [recovery])[0]


def _read(connection: Connection, recoveries: list[Recovery]) -> list[Progress]:
    current = {recovery.uuid for recovery in host_recoveries.list_current(connection)} if recoveries else ()
    return [Progress(one, move_batches.list_members(connection, one.batch), one.uuid in current) for one in recoveries]


def order_fencing(api: ApiContext, ctx: Context, host: str) -> Progress:
    """Open a recovery of a host that has a fault but sends heartbeats. Raises HostNotFound and FencingRefused."""
    cell = hosts.get_cell(api, host)
    if modes.load(api.cells.api).paused:
        raise FencingRefused(host=host, why="an operator has paused all fencing")
    with cell.database.write() as connection:
        heartbeat = host_recoveries.lock_agent(connection, host)  # also serializes concurrent orders
        if heartbeat is None or (fault := host_recoveries.get_fault(connection, host)) is None:
            raise FencingRefused(host=host, why=_explain_no_fault(connection, api, host))
        latest = host_recoveries.find_latest(connection, host)
        if latest is not None and latest.status in OPEN:
            raise FencingRefused(host=host, why=f"it has a recovery that is {latest.status}")
        if latest is not None and latest.last_heartbeat == heartbeat[0]:
            raise FencingRefused(host=host, why="it has sent no heartbeat since its last recovery. Retry that one")
        reason = f"An operator has ordered the fencing. {host_faults.describe(fault)}"
        event = Event(clock.utcnow(), "suspected", reason, ctx.user_id)
        recovery = Recovery(ids.new_uuid(), host, *heartbeat, event.status, (event,), ordered=True)
        host_recoveries.add(connection, recovery)
        connection.after_commit.append(partial(transitions.announce, api, recovery, event))
    return get_latest(api, host)


def _explain_no_fault(connection: Connection, api: ApiContext, host: str) -> str:
    agent = host_rows.find_agent(connection, host, api.settings.service_down_time)
    if agent is None or not is_older(agent.release, _REPORTS_ALL_FAULTS):
        return "its agent reports no fault. Drain a working host instead"
    return (
        f"its agent reports no fault, but one of release {agent.release} cannot report hung storage or a full disk."
        " If the host hangs, switch it off yourself: a recovery then begins as for any failed host"
    )


def give_order(api: ApiContext, ctx: Context, host: str, order: str, uuid: str | None = None) -> Progress:
    """Apply a key of ORDERS to a host's latest recovery. Raises HostNotFound, RecoveryNotFound and RecoveryConflict.

    uuid: the recovery that the operator has seen, if the order must not apply to a later one.
    """
    cell, latest = hosts.get_cell(api, host), get_latest(api, host).recovery
    if uuid not in (None, latest.uuid):
        raise RecoveryConflict(host=host, status=latest.status, why=f"it is meant for the recovery {uuid}")
    with cell.database.write() as connection:
        if (recovery := host_recoveries.lock(connection, latest.uuid)) is None:
            raise RecoveryNotFound(host=host)
        if why := ORDERS[order](connection, api, ctx, cell.uuid, recovery):
            raise RecoveryConflict(host=host, status=recovery.status, why=why)
    return get_latest(api, host)


def _confirm_off(connection: Connection, api: ApiContext, ctx: Context, cell: str, recovery: Recovery) -> str | None:
    if recovery.batch is not None:
        return "the host is known to be off already"
    if recovery.ordered:
        agent = host_rows.find_agent(connection, recovery.host, api.settings.service_down_time)
        if recovery.status not in PENDING or agent is None or agent.alive:
            return "the host still sends heartbeats" if recovery.status in PENDING else "it has ended"
        recovery = transitions.follow_heartbeat(connection, recovery)
    if host_recoveries.lock_agent(connection, recovery.host) != (recovery.last_heartbeat, recovery.agent_epoch):
        return "the host has sent a heartbeat since"
    is_unchecked = recovery.responds is None and {e.status for e in recovery.events} <= {"suspected", "cancelled"}
    if is_unchecked and not recovery.ordered:
        return f"the host has not been checked yet. {'Wait' if recovery.status in PENDING else 'Retry the recovery'}"
    if recovery.responds:
        remedy = "wait for the next one" if recovery.status in PENDING else "retry the recovery"
        return f"the host responded to the last check. If it is off now, {remedy}"
    transitions.start_evacuation(
        connection, api, ctx, cell, recovery, "An operator has confirmed that the host is off."
    )
    return None


def _retry(connection: Connection, api: ApiContext, ctx: Context, cell: str, recovery: Recovery) -> str | None:
    if recovery.status in OPEN:
        return "it has not ended"
    if host_recoveries.lock_agent(connection, recovery.host) != (recovery.last_heartbeat, recovery.agent_epoch):
        remedy = ". If it still hangs, fence it again with `kilonova ha fence`" if recovery.ordered else ""
        return f"the host has sent a heartbeat since{remedy}"
    if recovery.batch is None:
        reason = "An operator has reopened the recovery."
        transitions.set_status(connection, api, recovery, "suspected", reason, ctx.user_id, attempted_at=None)
    else:
        transitions.start_evacuation(connection, api, ctx, cell, recovery, "An operator repeats the evacuations.")
    return None


def _cancel(connection: Connection, api: ApiContext, ctx: Context, cell: str, recovery: Recovery) -> str | None:
    if recovery.status in (*PENDING, INCOMPLETE):  # the owner stays, whose fence device may still switch the host off
        reason = "An operator has cancelled the recovery."
        transitions.end_waiting(connection, recovery)
        transitions.set_status(connection, api, recovery, "cancelled", reason, ctx.user_id)
    elif recovery.status == EVACUATING and recovery.batch:
        move_batches.set_status(connection, recovery.batch, "cancelling", ("running", "paused"))
        reason = "An operator has cancelled the evacuations that have not started."
        transitions.set_status(connection, api, recovery, EVACUATING, reason, ctx.user_id)
        connection.after_commit.append(partial(wake, api, cell, recovery.batch, ctx))
    else:
        return "it has ended"
    return None


ORDERS: Final[Mapping[str, Callable[[Connection, ApiContext, Context, str, Recovery], str | None]]] = {
    "confirm-off": _confirm_off,
    "retry": _retry,
    "cancel": _cancel,
}
"""An operator's orders. Each function changes a locked recovery, or returns why it cannot."""
