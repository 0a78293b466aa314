"""Reads all servers of a cell in pages, for operator commands."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import sqlalchemy as sa

from kilonova.core.server import Server
from kilonova.db.queries.servers import COLUMNS, I, from_row
from kilonova.sql.engine import Database

_PAGE_SIZE: Final = 500
_PAGE = (
    sa.select(*COLUMNS)
    .where(I.id > sa.bindparam("b_after"), I.deleted == sa.false(), I.hidden == sa.false())
    .order_by(I.id)
    .limit(_PAGE_SIZE)
)


def iter_pages(database: Database) -> Iterator[list[Server]]:
    """Yield the servers of a cell, oldest first. Deleted ones, and the hidden copies of moving ones, are left out."""
    after = 0
    while True:
        with database.read() as connection:
            page = [from_row(row) for row in connection.execute(_PAGE, {"b_after": after})]
        if not page:
            return
        yield page
        after = page[-1].id
