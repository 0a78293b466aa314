"""Updates a server's state when its guest has stopped, crashed or paused without an API request.

Nothing is written while the server has a task in progress; the agent reports again afterwards. The `guests` reconciler
later corrects any change that is missed here.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

from kilonova.bus.calls import CHANGED_WHILE_AGENT_DOWN, GuestChanged, GuestChangedReply
from kilonova.core import states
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


def sync_power_state(
    cell: Database, change: GuestChanged, *, resume: Callable[[Server], bool] | None = None
) -> GuestChangedReply:
    """Store the power state that an agent reported for a guest, unless its server has changed meanwhile.

    resume: returns whether a server is started again after a reboot of its host. If so, a guest that was found powered
    off is left to the `guests` reconciler.
    """
    server = servers.get(cell, change.server)
    if server is None or (change.reason == CHANGED_WHILE_AGENT_DOWN and resume is not None and resume(server)):
        return GuestChangedReply(settled=True)
    if server.task_state is not None or server.vm_state == states.BUILDING:
        return GuestChangedReply(settled=False)
    started = (
        server.vm_state == states.STOPPED and change.power_state == states.RUNNING
    )  # the reconciler switches it off
    if server.host != change.host or server.power_state == change.power_state or started:
        return GuestChangedReply(settled=True)
    with cell.read() as connection:
        if change.host in host_recoveries.list_evacuating_hosts(connection):  # it is to run elsewhere
            return GuestChangedReply(settled=True)
    if change.version != server.version:
        return GuestChangedReply(settled=False, version=server.version)
    values: dict[str, Any] = {"power_state": change.power_state}
    if server.vm_state in VM_STATES.values():  # other states, such as rescued, are kept
        values["vm_state"] = VM_STATES.get(change.power_state, server.vm_state)
    with cell.write() as connection:
        if not servers.update(connection, server.uuid, values, tasks=(None,), version=server.version):
            return GuestChangedReply(settled=False)
        if values.get("vm_state") == states.STOPPED:
            actions.record_finished(connection, server.uuid, "stop", service_context(overwrite=False))
    LOG.info("Server %s is %s: %s", server.uuid, values.get("vm_state", server.vm_state), change.reason)
    return GuestChangedReply(settled=True)
