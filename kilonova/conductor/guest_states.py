"""A server follows its guest, which has stopped, crashed or been paused by itself.

Nothing is written while something is being done to the server: the agent tells again afterwards. What is missed here
the reconciler of guests finds later.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, Final

from kilonova.bus.calls import CHANGED_UNSEEN, Followed, GuestChanged
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.db.queries import actions, servers
from kilonova.sql.engine import Database
from kilonova.workflows.power import OUTCOMES

LOG = logging.getLogger(__name__)

VM_STATES: Final[Mapping[int, str]] = {
    **{target.power_state: target.vm_state for target in OUTCOMES.values()},
    states.CRASHED: states.STOPPED,
}
"""The vm_state of a server whose guest is in a power state."""


def follow(cell: Database, told: GuestChanged, *, resume: bool = False) -> Followed:
    """Write the state of a server as its guest has it, if the row has not changed since before the guest was read.

    resume: `resume_guests_state_on_host_boot`, by which the reconciler of guests starts those that were found off.
    """
    server = servers.get(cell, told.server)
    if server is None or (resume and told.reason == CHANGED_UNSEEN):
        return Followed(settled=True)
    if server.task_state is not None or server.vm_state == states.BUILDING:
        return Followed(settled=False)
    started = server.vm_state == states.STOPPED and told.power_state == states.RUNNING  # the reconciler switches it off
    if server.host != told.host or server.power_state == told.power_state or started:
        return Followed(settled=True)
    if told.version != server.version:
        return Followed(settled=False, version=server.version)
    values: dict[str, Any] = {"power_state": told.power_state}
    if server.vm_state in VM_STATES.values():  # others, as a rescued server, keep theirs
        values["vm_state"] = VM_STATES.get(told.power_state, server.vm_state)
    with cell.write() as connection:
        if not servers.change(connection, server.uuid, values, tasks=(None,), version=server.version):
            return Followed(settled=False)
        if values.get("vm_state") == states.STOPPED:
            actions.finished(connection, server.uuid, "stop", service_context(overwrite=False))
    LOG.info("Server %s is %s: %s", server.uuid, values.get("vm_state", server.vm_state), told.reason)
    return Followed(settled=True)
