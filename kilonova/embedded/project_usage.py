"""The resources that each project has, as sums in a table of the service, so that no request counts them.

`Rows` changes the sums in the transaction that inserts or deletes a row. So one query can prove that both agree.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.sql.connection import Connection

ONE: Final = ""
"""Stands for a column: each row counts as one."""
_PROJECT = sa.bindparam("project", type_=sa.String)


class Difference(NamedTuple):
    """A sum that does not agree with the rows. missing: what must be added to it."""

    project_id: str
    resource: str
    missing: int


def usage_table(metadata: sa.MetaData) -> sa.Table:
    """Return the table with the sums."""
    return sa.Table(
        "quota_usages",
        metadata,
        sa.Column("project_id", sa.String(255), primary_key=True),
        sa.Column("resource", sa.String(32), primary_key=True),
        sa.Column("used", sa.BigInteger, nullable=False),
    )


@dataclass(frozen=True, eq=False)
class ProjectUsage:
    """The sums of a service.

    counted: for each table, the resources of which its rows are a part, with the column that says how many (or ONE).
    Rows without a project belong to the service itself. They are not counted, because no quota limits them.
    """

    table: sa.Table
    counted: Mapping[sa.Table, Mapping[str, str]]

    def add(self, c: Connection, table: sa.Table, rows: Iterable[Mapping[str, Any]], sign: int = 1) -> None:
        """Count new rows of a table. sign: -1 for deleted ones."""
        for row in rows:
            for resource, column in self.counted.get(table, {}).items():
                self.grow(c, row["project_id"], resource, sign * (1 if column == ONE else row[column]))

    def grow(self, c: Connection, project: str, resource: str, amount: int) -> None:
        """Add to the sum of one resource, for a row whose amount changes."""
        if project:
            c.add(self.table, (project, resource), amount)

    def of(self, c: Connection, project: str) -> dict[str, int]:
        """Return the usage of a project, with the changes of this transaction."""
        used = dict.fromkeys((name for names in self.counted.values() for name in names), 0)
        used |= {resource: int(amount) for resource, amount in c.execute(self._used, {"project": project})}
        for (table, key), amount in c.added.items():
            if table is self.table and key[0] == project:
                used[key[1]] += amount
        return used

    def differences(self, c: Connection, project: str | None = None) -> list[Difference]:
        """Return the sums that do not agree with the rows, of one project or all."""
        if project is None:
            return [_difference(row) for row in c.execute(self._wrong)]
        return [_difference(row) for row in c.execute(self._wrong_of_project, {"project": project})]

    @cached_property
    def _used(self) -> sa.Select[Any]:
        return sa.select(self.table.c.resource, self.table.c.used).where(self.table.c.project_id == _PROJECT)

    @cached_property
    def _wrong(self) -> sa.Select[Any]:
        return self._differences(lambda project: project != "")

    @cached_property
    def _wrong_of_project(self) -> sa.Select[Any]:
        return self._differences(lambda project: project == _PROJECT)

    def _differences(self, chosen: Any) -> sa.Select[Any]:
        """Compares all sums with the rows. One statement sees both as they were at one moment."""
        counted = [
            sa.select(table.c.project_id, _text(name), _total(table, column))
            .where(chosen(table.c.project_id))
            .group_by(table.c.project_id)
            for table, names in self.counted.items()
            for name, column in names.items()
        ]
        kept = self.table.c
        recorded = sa.select(kept.project_id, kept.resource, (-kept.used).label("used")).where(chosen(kept.project_id))
        both = sa.union_all(recorded, *counted).subquery().c
        missing = sa.func.sum(both.used)
        key = (both.project_id, both.resource)
        return sa.select(*key, missing).group_by(*key).having(missing != 0).order_by(*key)


def _total(table: sa.Table, column: str) -> sa.ColumnElement[Any]:
    return sa.func.count() if column == ONE else sa.func.sum(table.c[column])


def _text(name: str) -> sa.ColumnElement[str]:
    return sa.literal_column(f"'{name}'", sa.String)


def _difference(row: Any) -> Difference:
    return Difference(row[0], row[1], int(row[2]))
