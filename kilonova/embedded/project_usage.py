"""Per-project quota usage, stored as counters so that requests need not count rows.

`Rows` updates the counters in the transaction that inserts or deletes a row, so a single query can verify that they
agree with the rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.sql.connection import Connection

ONE: Final = ""
"""Used in place of a column name when each row counts as one unit."""
_PROJECT = sa.bindparam("project", type_=sa.String)


class UsageMismatch(NamedTuple):
    """A usage counter that disagrees with the actual rows; `missing` is the amount to add to correct it."""

    project_id: str
    resource: str
    missing: int


def define_usage_table(metadata: sa.MetaData) -> sa.Table:
    """Define the `quota_usages` table, which has one counter per project and resource."""
    return sa.Table(
        "quota_usages",
        metadata,
        sa.Column("project_id", sa.String(255), primary_key=True),
        sa.Column("resource", sa.String(32), primary_key=True),
        sa.Column("used", sa.BigInteger, nullable=False),
    )


@dataclass(frozen=True, eq=False)
class ProjectUsage:
    """The per-project quota usage counters of one embedded service.

    counted: maps each table to the quota resources that its rows consume, and each resource to the column that holds
    the amount (or ONE, to count rows). Rows without a project belong to the service itself; no quota applies to them,
    so they are not counted.
    """

    table: sa.Table
    counted: Mapping[sa.Table, Mapping[str, str]]

    def add(self, c: Connection, table: sa.Table, rows: Iterable[Mapping[str, Any]], sign: int = 1) -> None:
        """Add new rows of a table to the usage counters, or subtract deleted rows with `sign=-1`."""
        for row in rows:
            for resource, column in self.counted.get(table, {}).items():
                self.grow(c, row["project_id"], resource, sign * (1 if column == ONE else row[column]))

    def grow(self, c: Connection, project: str, resource: str, amount: int) -> None:
        """Add `amount`, which may be negative, to one usage counter of a project."""
        if project:
            c.add(self.table, (project, resource), amount)

    def get_usage(self, c: Connection, project: str) -> dict[str, int]:
        """Return a project's usage by resource, including this transaction's pending changes."""
        used = dict.fromkeys((name for names in self.counted.values() for name in names), 0)
        used |= {resource: int(amount) for resource, amount in c.execute(self._used, {"project": project})}
        for (table, key), amount in c.added.items():
            if table is self.table and key[0] == project:
                used[key[1]] += amount
        return used

    def find_mismatches(self, c: Connection, project: str | None = None) -> list[UsageMismatch]:
        """Return the usage counters that disagree with the actual rows, for one project or for all."""
        if project is None:
            return [_to_mismatch(row) for row in c.execute(self._wrong)]
        return [_to_mismatch(row) for row in c.execute(self._wrong_of_project, {"project": project})]

    @cached_property
    def _used(self) -> sa.Select[Any]:
        return sa.select(self.table.c.resource, self.table.c.used).where(self.table.c.project_id == _PROJECT)

    @cached_property
    def _wrong(self) -> sa.Select[Any]:
        return self._build_mismatch_query(lambda project: project != "")

    @cached_property
    def _wrong_of_project(self) -> sa.Select[Any]:
        return self._build_mismatch_query(lambda project: project == _PROJECT)

    def _build_mismatch_query(self, project_filter: Any) -> sa.Select[Any]:
        """Build a query that compares the counters with the rows; being one statement, it sees one snapshot."""
        counted = [
            sa.select(table.c.project_id, _to_literal(name), _build_total(table, column))
            .where(project_filter(table.c.project_id))
            .group_by(table.c.project_id)
            for table, names in self.counted.items()
            for name, column in names.items()
        ]
        counters = self.table.c
        recorded = sa.select(counters.project_id, counters.resource, (-counters.used).label("used")).where(
            project_filter(counters.project_id)
        )
        both = sa.union_all(recorded, *counted).subquery().c
        missing = sa.func.sum(both.used)
        key = (both.project_id, both.resource)
        return sa.select(*key, missing).group_by(*key).having(missing != 0).order_by(*key)


def _build_total(table: sa.Table, column: str) -> sa.ColumnElement[Any]:
    return sa.func.count() if column == ONE else sa.func.sum(table.c[column])


def _to_literal(name: str) -> sa.ColumnElement[str]:
    return sa.literal_column(f"'{name}'", sa.String)


def _to_mismatch(row: Any) -> UsageMismatch:
    return UsageMismatch(row[0], row[1], int(row[2]))
