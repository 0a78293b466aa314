"""Reads from the databases of all cells, leaving out those that are down.

A cell whose database hangs counts as down after a few seconds (`sql.server_watch`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import TypeVar

from kilonova.cells.cells import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.sql.connection import Connection
from kilonova.sql.connectivity import reason
from kilonova.sql.engine import Database, unreachable
from kilonova.sql.shortage import is_local

LOG = logging.getLogger(__name__)

T = TypeVar("T")


def read_cell(cell: Cell, read: Callable[[Connection], T]) -> T | None:
    """The result of `read` on a cell's database; None, with a line in the log, if the database cannot be reached."""
    try:
        with cell.database.read() as connection:
            return read(connection)
    except Exception as error:
        if not unreachable(error):
            raise
        _log(cell, error)
        return None


def query_cell(cell: Cell, query: Callable[[Database], T]) -> T | None:
    """Return the same for servers, with a function that opens a connection itself.

    Users take a server that is not listed for deleted. So a lack in this process is an error, and no cell that is down.
    """
    try:
        return query(cell.database)
    except Exception as error:
        if not is_down(error):
            raise
        _log(cell, error)
        return None


def _log(cell: Cell, error: Exception) -> None:
    LOG.warning("Cell %s (%s) cannot be read and is left out: %s", cell.name, cell.uuid, reason(error))


def is_down(error: Exception) -> bool:
    """Whether an error says that a cell's database cannot be reached, and not that this process lacks something."""
    return unreachable(error) and not is_local(error)


def read_each(api: ApiContext, read: Callable[[Connection], T]) -> Iterator[tuple[Cell, T | None]]:
    """Each cell with the result of `read_cell`."""
    for cell in api.cells:
        yield cell, read_cell(cell, read)
