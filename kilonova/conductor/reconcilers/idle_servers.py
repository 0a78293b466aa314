"""Lookup of idle servers, on which no request or workflow is working. Reconcilers repair only idle servers.

The API database is read before the cells. A build request is deleted only after the server's row was created in its
cell, so a server is always found in one of the two.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.core import states
from kilonova.db.queries import reconciliation, stray_guests
from kilonova.db.queries.reconciliation import ServerStateRow
from kilonova.workflows.evidence.history import find_deleted

GRACE_S: Final = 60.0
"""Seconds for which every run must find the same problem before it is repaired.

At one run per minute, this is two runs. All repairs finish within five minutes, even those that depend on others.
"""


def find_idle_servers(api: ApiContext, uuids: Collection[str]) -> dict[str, ServerStateRow | None]:
    """Return the state of each given server that is idle, by uuid. Idle: no request or workflow is working on it.

    A server that is in no cell is reported as deleted if the archive or its instance mapping says so. Otherwise its
    value is None, unless it is left to the reconciler `newer_guests`.
    """
    with api.cells.api.read() as connection:
        pending = reconciliation.find_unscheduled(connection, sorted(uuids))
    idle: dict[str, ServerStateRow | None] = dict.fromkeys(uuid for uuid in uuids if uuid not in pending)
    for cell in api.cells.list_all():
        with cell.database.read() as connection:
            rows = reconciliation.get_server_states(connection, sorted(idle))
        for uuid, row in rows.items():
            if row.attended:
                del idle[uuid]
            elif (previous := idle[uuid]) is None or previous.deleted:
                idle[uuid] = row
    unknown = sorted(uuid for uuid, row in idle.items() if row is None)
    for uuid in find_deleted(api, unknown):
        idle[uuid] = ServerStateRow(uuid, None, True, states.DELETED, False)
    for cell in api.cells if unknown else ():
        with cell.database.read() as connection:
            newer = {stray.guest_uuid for stray in stray_guests.list_all(connection)}
        idle = {uuid: row for uuid, row in idle.items() if row is not None or uuid not in newer}
    return idle


def is_gone(row: ServerStateRow | None) -> bool:
    """Return whether the server does not exist any more."""
    return row is None or row.deleted


def is_deleted_or_failed(row: ServerStateRow) -> bool:
    """Return whether the server is deleted or its build has failed, so that no guest will use its ports and volumes."""
    return row.deleted or (row.host is None and row.vm_state == states.ERROR)
