"""Archiving of deleted servers, and purging of the archive.

Deleted servers stay in the tables of their cell: lists with `deleted=true`, instance actions, usage reports and
`changes-since` show them. `archive` moves them to a separate archive table, in small transactions. It can be stopped at
any time and run on several hosts at once.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Final

from kilonova.cells.cells import Cell, Cells
from kilonova.db.queries import archive as queries
from kilonova.db.queries import requests

SERVERS_AT_ONCE: Final = 50
ROWS_AT_ONCE: Final = 1000

Pause = Callable[[], bool]
"""Called between two transactions. Returns True to stop."""


def archive(cells: Cells, before: datetime, limit: int, pause: Pause = lambda: False) -> int:
    """Archive up to `limit` servers deleted before `before`, and return how many were archived."""
    count = 0
    for cell in cells.every():
        while count < limit and not (count and pause()):
            with cell.database.read() as connection:
                uuids = queries.deleted(connection, before, min(SERVERS_AT_ONCE, limit - count))
            if not uuids:
                break
            _forget(cells, cell, uuids)
            with cell.database.write() as connection:
                count += queries.move(connection, uuids)
    return count


def _forget(cells: Cells, cell: Cell, uuids: list[str]) -> None:
    """Delete the mappings, request specs and group memberships of servers.

    This runs before the servers are moved: if the process dies in between, the next run still finds them in the cell.
    """
    with cells.api.write() as connection:
        mapped_to_cell, still_counted = queries.counted(connection, uuids, cell.uuid)
        for uuid in still_counted:
            requests.queue_delete(connection, uuid)
        if mapped_to_cell:
            queries.forget(connection, mapped_to_cell)


def purge(cells: Cells, before: datetime, pause: Pause = lambda: False) -> int:
    """Delete the archived rows of servers deleted before `before`, and return the number of rows."""
    count = 0
    for cell in cells.every():
        while not (count and pause()):
            with cell.database.write() as connection:
                deleted = queries.purge(connection, before, ROWS_AT_ONCE)
            count += deleted
            if not deleted:
                break
    return count
