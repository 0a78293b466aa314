"""Finds servers that no request and no workflow works on. Reconcilers repair only these.

The API database is read first: a build request is deleted after the server's row in its cell was created, so that a
server is always found in one of them.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.core import states
from kilonova.db.queries import leftovers, repair_evidence
from kilonova.db.queries.leftovers import Standing

GRACE_S: Final = 60.0
"""Seconds for which every run must find the same problem before it is repaired.

With one run per minute these are two runs. All repairs are done within five minutes, also those that depend on others.
"""


def idle_servers(api: ApiContext, uuids: Collection[str]) -> dict[str, Standing | None]:
    """Return the servers that no request or workflow works on, with their rows.

    A server that is in no cell counts as deleted if an archive or its mapping says so, and else has None.
    """
    with api.cells.api.read() as connection:
        waiting = leftovers.pending(connection, sorted(uuids))
    found: dict[str, Standing | None] = dict.fromkeys(uuid for uuid in uuids if uuid not in waiting)
    for cell in api.cells.every():
        with cell.database.read() as connection:
            rows = leftovers.standing(connection, sorted(found))
        for uuid, row in rows.items():
            if row.attended:
                del found[uuid]
            elif (known := found[uuid]) is None or known.deleted:
                found[uuid] = row
    for uuid in _recorded_as_deleted(api, sorted(uuid for uuid, row in found.items() if row is None)):
        found[uuid] = Standing(uuid, None, True, states.DELETED, False)
    return found


def _recorded_as_deleted(api: ApiContext, uuids: list[str]) -> set[str]:
    if not uuids:
        return set()
    with api.cells.api.read() as connection:
        found = repair_evidence.queued_for_delete(connection, uuids)
    for cell in api.cells.every():
        with cell.database.read() as connection:
            found |= repair_evidence.archived(connection, uuids)
    return found


def is_gone(row: Standing | None) -> bool:
    """Return whether the server does not exist any more."""
    return row is None or row.deleted


def has_ended(row: Standing) -> bool:
    """Return whether the server is deleted, or its build has failed.

    Either way no guest will use its ports and volumes.
    """
    return row.deleted or (row.host is None and row.vm_state == states.ERROR)
