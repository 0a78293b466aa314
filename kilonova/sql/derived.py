"""Tables whose rows are computed from other rows, such as sums. A migration fills them, and each write updates them.

Processes of a release that is older than such a table do not update it during a rolling upgrade. Therefore `kilonova db
sync` and the start of each process that writes to the table correct it: the last old process is replaced by one that
starts after it has stopped. A correction is safe while other processes write.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.sql.connectivity import reason

LOG = logging.getLogger(__name__)


class DerivedTable(NamedTuple):
    """A derived table of an open database. find: returns the wrong entries. repair: corrects those."""

    name: str
    find: Callable[[], Collection[Any]]
    repair: Callable[[Any], object]


class TableCheck(NamedTuple):
    """The result of checking a table. wrong: the number of wrong entries. error: why the check failed, if it did."""

    name: str
    wrong: int
    error: str = ""


def check(tables: Iterable[DerivedTable], *, repair: bool) -> list[TableCheck]:
    """Compare tables with their sources, and return the results of those that were wrong or could not be checked."""
    results = []
    for table in tables:
        try:
            wrong = table.find()
            if wrong and repair:
                table.repair(wrong)
        except sa.exc.SQLAlchemyError as error:
            results.append(TableCheck(table.name, 0, reason(error)))
        else:
            results += [TableCheck(table.name, len(wrong))] if wrong else []
    return results


def correct_at_start(tables: Iterable[DerivedTable]) -> None:
    """Correct tables and log the results. A database that is down does not keep the process from starting."""
    for name, wrong, error in check(tables, repair=True):
        if error:
            LOG.warning("Table %s could not be checked; run `kilonova db sync` later: %s", name, error)
        else:
            LOG.warning("Corrected %s entries of table %s, which an older release does not update", wrong, name)
