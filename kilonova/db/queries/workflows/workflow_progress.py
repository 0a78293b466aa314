"""Queries of the progress of workflows: their current steps, and their results."""

from __future__ import annotations

from functools import cache
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.db.queries.workflows.journal_statements import ENDED, LIVE, JournalTables
from kilonova.sql.engine import Database


class WorkflowEnd(NamedTuple):
    """The result of a workflow that has ended. error_code, error_text: of the error that it failed with, if any."""

    succeeded: bool
    error_code: str
    error_text: str


def get_end(database: Database, tables: JournalTables, workflow: str) -> WorkflowEnd | None:
    """Return the result of a workflow, or None if it has not ended."""
    with database.read() as connection:
        row = connection.execute(_build_end_query(tables.workflows), {"b_id": workflow}).first()
    if row is None:
        return None
    _step, _, rest = (row.error or "").partition(": ")  # `workflows.engine.journal` writes "step: code: text"
    code, _, text = rest.partition(": ")
    return WorkflowEnd(row.state == "done", code, text)


@cache
def _build_end_query(workflows: sa.Table) -> sa.Select[Any]:
    ended = (workflows.c.id == sa.bindparam("b_id"), workflows.c.state.in_(ENDED))
    return sa.select(workflows.c.state, workflows.c.error).where(*ended)


def get_current_steps(database: Database, tables: JournalTables) -> set[tuple[str, int]]:
    """Return the id of each unfinished workflow, with the number of its current step."""
    with database.read() as connection:
        return {(row.id, row.step) for row in connection.execute(_build_query(tables.workflows))}


@cache
def _build_query(workflows: sa.Table) -> sa.Select[Any]:
    return sa.select(workflows.c.id, workflows.c.step).where(workflows.c.state.in_(LIVE))
