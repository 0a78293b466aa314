"""Writes the new databases that an export fills, whose tables OpenStack's own tools have made."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.sql import external_database
from kilonova.sql.urls import mask_password
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.rows import Row, advance_sequences


@dataclass(frozen=True)
class Destination:
    """A transaction with the definitions of its tables. Methods raise DatabaseUnreachable and DatabaseRejected."""

    connection: sa.Connection
    tables: Mapping[str, sa.Table]

    def require_empty(self, names: Iterable[str]) -> None:
        """Raise TakeoverRefused if one of the tables has a row."""
        for name in names:
            if self.connection.execute(self.tables[name].select().limit(1)).first():
                raise TakeoverRefused(
                    reason=f"The database {mask_password(self.connection.engine.url)} has rows in {name}. An export"
                    " fills only new databases, on which no service has run."
                )

    def insert(self, name: str, rows: Sequence[Row]) -> None:
        """Insert the values of the rows for which the table has a column. Nova reads no row whose `deleted` is NULL."""
        if rows:
            table = self.tables[name]
            columns = [column for column in table.columns.keys() if any(column in row for row in rows)]  # noqa: SIM118
            defaults = {"deleted": 0} if "deleted" in table.c else {}
            fitted = [
                {column: row.get(column) for column in columns} | {key: row.get(key) or 0 for key in defaults}
                for row in rows
            ]
            with external_database.translate_errors(self.connection.engine.url):
                self.connection.execute(table.insert(), fitted)

    def finish(self) -> None:
        """Let the database generate ids above the inserted ones."""
        advance_sequences(self.connection, self.tables.values())
