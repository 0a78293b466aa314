"""The query of the current step of each unfinished workflow in a database."""

from __future__ import annotations

from functools import cache
from typing import Any

import sqlalchemy as sa

from kilonova.db.queries.journal_statements import LIVE, JournalTables
from kilonova.sql.engine import Database


def get_current_steps(database: Database, tables: JournalTables) -> set[tuple[str, int]]:
    """Return the id of each unfinished workflow, with the number of its current step."""
    with database.read() as connection:
        return {(row.id, row.step) for row in connection.execute(_build_query(tables.workflows))}


@cache
def _build_query(workflows: sa.Table) -> sa.Select[Any]:
    return sa.select(workflows.c.id, workflows.c.step).where(workflows.c.state.in_(LIVE))
