"""Scatter-gather reads from the cell databases, skipping cells that are down.

A cell whose database hangs counts as down after a few seconds (`sql.watchdog`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import TypeVar

from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import format_error, is_unreachable
from kilonova.sql.transient_errors import is_local

LOG = logging.getLogger(__name__)

T = TypeVar("T")


def read_cell(cell: Cell, read: Callable[[Connection], T]) -> T | None:
    """Call `read` with a connection to a cell's database; log and return None if it is unreachable."""
    try:
        with cell.database.read() as connection:
            return read(connection)
    except Exception as error:
        if not is_unreachable(error):
            raise
        _log_unreachable(cell, error)
        return None


def query_cell(cell: Cell, query: Callable[[Database], T]) -> T | None:
    """Call `query` with a cell's database; log and return None if the cell is down.

    Used for server lists. A resource shortage in this process is raised, and does not count as a down cell. Otherwise
    the cell's servers would be missing from the list, and users would assume that they were deleted.
    """
    try:
        return query(cell.database)
    except Exception as error:
        if not is_down(error):
            raise
        _log_unreachable(cell, error)
        return None


def _log_unreachable(cell: Cell, error: Exception) -> None:
    LOG.warning("Cell %s (%s) cannot be read and is left out: %s", cell.name, cell.uuid, format_error(error))


def is_down(error: Exception) -> bool:
    """Return whether an error means that a cell's database is unreachable, rather than a local resource shortage."""
    return is_unreachable(error) and not is_local(error)


def read_each(api: ApiContext, read: Callable[[Connection], T]) -> Iterator[tuple[Cell, T | None]]:
    """Yield each cell with the result of `read` on its database, or None if the cell is unreachable."""
    for cell in api.cells:
        yield cell, read_cell(cell, read)


def search_cells(api: ApiContext, read: Callable[[Connection], T]) -> Iterator[tuple[Cell, T]]:
    """Yield each reachable cell with the result of `read`, and then raise the error of a cell that is unreachable.

    A caller that stops at its first match thus needs no other cell, and one without a match cannot conclude that
    there is none.
    """
    failure = None
    for cell in api.cells:
        try:
            with cell.database.read() as connection:
                found = read(connection)
        except Exception as error:
            if not is_unreachable(error):
                raise
            failure = error
        else:
            yield cell, found
    if failure is not None:
        raise failure
