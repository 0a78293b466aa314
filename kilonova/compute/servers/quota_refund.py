"""Takes back the quota that a stalled request has charged after a conductor had undone its workflow."""

from __future__ import annotations

from kilonova.compute.crash_safe_call import JournaledCall
from kilonova.core import states
from kilonova.db.queries import build_requests, servers
from kilonova.db.queries.workflows import journal

_CHARGING_WORKFLOWS = ("resize", "revert_resize", "restore")


def refund(call: JournaledCall) -> None:
    """Count the server as it is now, unless a later request has charged it: that one's workflow does so at its end."""
    (database, tables), uuid = call.api.database(call.database), call.workflow.subject
    with database.read() as connection:
        live, server = journal.list_live(connection, tables, uuid), servers.read(connection, uuid, deleted=True)
    if server is None or any(other.name in _CHARGING_WORKFLOWS and other.id != call.workflow.id for other in live):
        return
    with call.api.cells.api.write() as connection:
        build_requests.set_size(connection, uuid, server.vcpus, server.memory_mb)
        if server.deleted or server.vm_state == states.SOFT_DELETED:
            build_requests.queue_delete(connection, uuid)
