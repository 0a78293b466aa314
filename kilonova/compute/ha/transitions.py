"""The changes of a recovery's status, with their log lines and notifications. Callers hold the lock on its row."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from kilonova.bus.notifications import wrap_versioned
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.notifications import resources
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.db.queries import host_recoveries, move_batches, services
from kilonova.db.queries.host_recoveries import EVACUATING, Event, Recovery
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.move_batches import RECOVERY, Batch, Member
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS, NewWorkflow
from kilonova.sql.connection import Connection

LOG = logging.getLogger(__name__)

NEEDS_OPERATOR: Final = ("responding", "held", "unfenced", "incomplete")
"""The statuses in which protected servers may be down, or unmanageable, until an operator acts."""
_MAX_EVENTS: Final = 50


def set_status(
    connection: Connection,
    api: ApiContext,
    recovery: Recovery,
    status: str,
    reason: str,
    user_id: str | None = None,
    **values: Any,
) -> Recovery:
    """Store a recovery's status with its reason, and further `values` of its columns.

    A conductor's repeated attempts with the same result add no events, and are not announced again.
    """
    event, events = Event(clock.utcnow(), status, reason, user_id), list(recovery.events)
    since_order = max((index for index, each in enumerate(events) if each.user_id), default=0)
    earlier = next((each for each in events[since_order:] if (each.status, each.reason) == (status, reason)), None)
    if earlier is None or user_id:
        connection.after_commit.append(partial(announce, api, recovery, event))
    elif earlier is events[-1]:
        event = events.pop()
    else:
        events.remove(earlier)
    if len(events) >= _MAX_EVENTS:
        del events[next((index for index, each in enumerate(events) if index and not each.user_id), 1)]
    return host_recoveries.update(connection, recovery, status=status, events=(*events, event), **values)


def follow_heartbeat(connection: Connection, recovery: Recovery) -> Recovery:
    """Store the host's latest heartbeat in an ordered recovery, and delay further ones until the commit."""
    if (heartbeat := host_recoveries.lock_agent(connection, recovery.host)) is None:
        return recovery
    return host_recoveries.update(connection, recovery, last_heartbeat=heartbeat[0], agent_epoch=heartbeat[1])


def announce(api: ApiContext, recovery: Recovery, event: Event) -> None:
    """Log an event of a recovery, and send the notification `host_recovery.<status>`."""
    by_user = f" (ordered by user {event.user_id})" if event.user_id else ""
    is_error = event.status in NEEDS_OPERATOR
    level = logging.ERROR if is_error else logging.WARNING
    LOG.log(level, "Recovery of host %s is %s%s: %s", recovery.host, event.status, by_user, event.reason)
    fields = {
        "uuid": recovery.uuid,
        "host": recovery.host,
        "last_heartbeat": clock.iso_z(recovery.last_heartbeat),
        "status": event.status,
        "reason": event.reason,
        "user_id": event.user_id,
    }
    payload, publisher = (
        partial(wrap_versioned, "HostRecoveryPayload", "1.0", fields),
        f"nova-conductor:{api.settings.host}",
    )
    api.notifications.send(f"host_recovery.{event.status}", payload, publisher, versioned=True, error=is_error)


def end_waiting(connection: Connection, recovery: Recovery) -> None:
    """Store that the servers which an incomplete recovery has left behind no longer wait for room."""
    if recovery.batch and (members := move_batches.list_members(connection, recovery.batch)):
        move_batches.set_members(connection, recovery.batch, [replace(each, awaits_room=False) for each in members])


def _forget_failures(member: Member) -> Member:
    return replace(
        member, status="waiting", attempts=0, busy_since=None, awaits_room=False, failed_on=(), refused_by=()
    )


def start_evacuation(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    cell: str,
    recovery: Recovery,
    reason: str,
    renew: Callable[[Member], Member] = _forget_failures,
) -> Recovery:
    """Force a host down that is known to be off, and start the batch that evacuates its servers.

    The caller has locked the host's agent, and seen that it has not restarted. An agent that starts later learns from
    its first heartbeat that it must not run these servers.

    renew: returns the record with which a server continues that an earlier batch of this recovery has left behind.
    """
    host = recovery.host
    services.set_forced_down(connection, services.find_service(connection, host, COMPUTE).id, forced_down=True)
    members: list[Member] = []
    for earlier in move_batches.list_for_host(connection, host):
        move_batches.set_status(connection, earlier.uuid, "cancelling", ("running", "paused"))
        if earlier.uuid == recovery.batch:  # only its records know which servers were running, and which have left
            members = [renew(each) if each.status == "stays" else each for each in earlier.servers]
    batch = Batch(ids.new_uuid(), RECOVERY, host, "running", api.settings.max_evacuations_per_host, tuple(members))
    move_batches.insert(connection, batch)
    journal.insert(
        connection, journal.CELL, NewWorkflow(batch.uuid, "recover_host", batch.uuid, NO_PARAMS, ctx.to_message())
    )
    connection.after_commit += [
        partial(hosts.notify_scheduler, api, [host]),
        partial(wake, api, cell, batch.uuid, ctx),
        partial(resources.send_compute_services, api.notifications, "update", api.cells.database(cell), [host]),
    ]
    return set_status(connection, api, recovery, EVACUATING, reason, ctx.user_id, batch=batch.uuid, owner=None)
