"""Consistency checks of tables that are computed from other tables, such as tables of sums.

A schema migration fills such a table, and each write updates it. During a rolling upgrade, processes of the old release
do not update the table, so it becomes wrong.

`kilonova db sync` repairs the table. So does each writing process at startup, which ensures a repair after the last old
process is replaced. A repair is safe while other processes write.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.sql.error_kinds import format_error

LOG = logging.getLogger(__name__)


class DerivedTable(NamedTuple):
    """A table computed from other tables, with the functions that check and repair it.

    find: returns the rows that disagree with the source tables.
    repair: corrects the given rows.
    """

    name: str
    find: Callable[[], Collection[Any]]
    repair: Callable[[Any], object]


class TableCheck(NamedTuple):
    """The result of checking a table. wrong: the number of wrong entries. error: why the check failed, if it did."""

    name: str
    wrong: int
    error: str = ""


def check(tables: Iterable[DerivedTable], *, repair: bool) -> list[TableCheck]:
    """Compare derived tables with their sources. Returns results only for wrong or uncheckable tables."""
    results = []
    for table in tables:
        try:
            wrong = table.find()
            if wrong and repair:
                table.repair(wrong)
        except sa.exc.SQLAlchemyError as error:
            results.append(TableCheck(table.name, 0, format_error(error)))
        else:
            results += [TableCheck(table.name, len(wrong))] if wrong else []
    return results


def correct_at_start(tables: Iterable[DerivedTable]) -> None:
    """Repair derived tables at startup and log the results. An unreachable database does not prevent startup."""
    for name, wrong, error in check(tables, repair=True):
        if error:
            LOG.warning("Table %s could not be checked; run `kilonova db sync` later: %s", name, error)
        else:
            LOG.warning("Corrected %s entries of table %s, which an older release does not update", wrong, name)
