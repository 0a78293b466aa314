"""Archiving of deleted servers, and purging of the archive.

Deleted servers stay in the tables of their cell: lists with `deleted=true`, instance actions, usage reports and
`changes-since` show them. `archive` moves them to a separate archive table, in small transactions. It can be stopped at
any time and run on several hosts at once.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Final

from kilonova.cells.cell_databases import Cell, Cells
from kilonova.db.queries import archive as queries
from kilonova.db.queries import build_requests

SERVER_BATCH_SIZE: Final = 50
ROW_BATCH_SIZE: Final = 1000

PauseCallback = Callable[[], bool]
"""Called between two transactions. Returns True to stop."""


def archive(cells: Cells, before: datetime, limit: int, pause: PauseCallback = lambda: False) -> int:
    """Archive up to `limit` servers deleted before `before`, and return how many were archived."""
    count = 0
    for cell in cells.list_all():
        while count < limit and not (count and pause()):
            with cell.database.read() as connection:
                uuids = queries.list_archivable(connection, before, min(SERVER_BATCH_SIZE, limit - count))
            if not uuids:
                break
            _delete_api_records(cells, cell, uuids)
            with cell.database.write() as connection:
                count += queries.move_to_archive(connection, uuids)
    return count


def _delete_api_records(cells: Cells, cell: Cell, uuids: list[str]) -> None:
    """Delete the mappings, request specs and group memberships of servers from the API database.

    This runs before the servers' rows are moved to the archive. If the process dies in between, the next archive run
    still finds the servers in their cell.
    """
    with cells.api.write() as connection:
        mapped_to_cell, still_counted = queries.list_mapped(connection, uuids, cell.uuid)
        for uuid in still_counted:
            build_requests.queue_delete(connection, uuid)
        if mapped_to_cell:
            queries.delete_api_rows(connection, mapped_to_cell)


def purge(cells: Cells, before: datetime, pause: PauseCallback = lambda: False) -> int:
    """Delete the archived rows of servers deleted before `before`, and return the number of rows."""
    count = 0
    for cell in cells.list_all():
        while not (count and pause()):
            with cell.database.write() as connection:
                deleted = queries.purge(connection, before, ROW_BATCH_SIZE)
            count += deleted
            if not deleted:
                break
    return count
