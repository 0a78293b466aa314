"""Updates a server's state when its guest has stopped, crashed or paused without an API request.

Nothing is written while the server has a task in progress; the agent reports again afterwards. The `guests` reconciler
later corrects any change that is missed here.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from kilonova.bus.calls import CHANGED_WHILE_AGENT_DOWN, QEMU_DIED, GuestChanged, GuestChangedReply
from kilonova.conductor import guest_crashes
from kilonova.core import clock, states
from kilonova.core.context import service_context
from kilonova.core.server import Server
from kilonova.db.queries import actions, host_recoveries, servers
from kilonova.sql.engine import Database
from kilonova.workflows.power import OUTCOMES

LOG = logging.getLogger(__name__)

VM_STATES: Final[Mapping[int, str]] = {
    **{target.power_state: target.vm_state for target in OUTCOMES.values()},
    states.CRASHED: states.STOPPED,
}
"""The server's vm_state for each power state of its guest."""
_RESTART_RETRY_S: Final = 60.0


class Restarts(NamedTuple):
    """The restart of crashed servers in a cell: `ha.protection.is_protected` and `guest_crashes.restart`."""

    protects: Callable[[Server], bool]
    start: Callable[[str], bool]


def sync_power_state(
    cell: Database,
    change: GuestChanged,
    *,
    resume: Callable[[Server], bool] | None = None,
    restarts: Restarts | None = None,
) -> GuestChangedReply:
    """Store the power state that an agent reported for a guest, unless its server has changed meanwhile.

    resume: returns whether a server is started again after a reboot of its host. If so, a guest that was found powered
    off is left to the `guests` reconciler.
    restarts: without it, no server is started again after a crash.
    """
    server = servers.get(cell, change.server)
    is_resumed = server is not None and change.reason == CHANGED_WHILE_AGENT_DOWN and resume and resume(server)
    if server is None or (is_resumed and change.power_state != states.CRASHED):
        return GuestChangedReply(settled=True)
    if server.task_state is not None or server.vm_state == states.BUILDING:
        return GuestChangedReply(settled=False)
    started = (
        server.vm_state == states.STOPPED and change.power_state == states.RUNNING
    )  # the reconciler switches it off
    if server.host != change.host or started:
        return GuestChangedReply(settled=True)
    has_died = change.power_state == states.SHUTDOWN and change.reason == QEMU_DIED
    power_state = guest_crashes.get_new_state(server.power_state, states.CRASHED if has_died else change.power_state)
    if server.power_state == power_state != states.CRASHED:
        return GuestChangedReply(settled=True)
    with cell.read() as connection:
        if change.host in host_recoveries.list_evacuating_hosts(connection):  # it is to run elsewhere
            return GuestChangedReply(settled=True)
    is_new = server.power_state != power_state
    if is_new and change.version != server.version:
        return GuestChangedReply(settled=False, version=server.version)
    protected = power_state == states.CRASHED and bool(is_resumed or (restarts and restarts.protects(server)))
    if is_new and not store(cell, server, power_state, change.reason, protected=protected):
        return GuestChangedReply(settled=False)
    if power_state == states.CRASHED and restarts is not None and not restarts.start(server.uuid):
        # The agent reports again every second. After a while, the reconciler takes over.
        age = 0.0 if is_new else clock.age(server.updated_at or server.created_at)
        return GuestChangedReply(settled=age > _RESTART_RETRY_S)
    return GuestChangedReply(settled=True)


def store(cell: Database, server: Server, power_state: int, reason: str = "", *, protected: bool = False) -> bool:
    """Give a server the new power state of its guest, with an instance action. Return False if it has changed.

    protected: it is started again if it has crashed.
    """
    values: dict[str, Any] = {"power_state": power_state}
    if server.vm_state in VM_STATES.values():  # other states, such as rescued, are kept
        values["vm_state"] = VM_STATES.get(power_state, server.vm_state)
    crash = guest_crashes.describe(cell, server, protected=protected) if power_state == states.CRASHED else None
    with cell.write() as connection:
        if not servers.update(connection, server.uuid, values, tasks=(None,), version=server.version):
            return False
        if crash:
            guest_crashes.record(connection, server, crash, "" if reason == CHANGED_WHILE_AGENT_DOWN else reason)
        elif values.get("vm_state") == states.STOPPED:
            actions.record_finished(connection, server.uuid, "stop", service_context(overwrite=False))
    LOG.info("Server %s is %s: %s", server.uuid, values.get("vm_state", server.vm_state), reason or "so is its guest")
    return True
