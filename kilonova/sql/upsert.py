"""Inserts of rows that may exist: an upsert that increments counters, and the check for a duplicate.

With two statements instead of the upsert, concurrent first writers could deadlock.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, sqlite


@cache
def build_increment(table: sa.Table, names: Sequence[str], dialect: str) -> sa.Insert:
    """Build a statement that inserts a row or, if its primary key exists, adds its values to the columns `names`."""
    if dialect in ("mysql", "mariadb"):
        new = mysql.insert(table)
        return new.on_duplicate_key_update({name: table.c[name] + new.inserted[name] for name in names})
    row: Any = sqlite.insert(table)
    if dialect == "postgresql":
        from sqlalchemy.dialects import postgresql  # this import takes 30 ms, which SQLite does not need

        row = postgresql.insert(table)
    changes = {name: table.c[name] + row.excluded[name] for name in names}
    added: sa.Insert = row.on_conflict_do_update(index_elements=list(table.primary_key.columns), set_=changes)
    return added


def is_duplicate(error: Exception) -> bool:
    """Return whether an error reports a duplicate value in a unique column."""
    return isinstance(error, sa.exc.IntegrityError)
