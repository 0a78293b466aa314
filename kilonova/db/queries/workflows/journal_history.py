"""The query of a server's past and current workflows, for the server's timeline."""

from __future__ import annotations

from datetime import datetime
from functools import cache
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.db.queries.workflows.journal_statements import JournalTables
from kilonova.sql.engine import Database


class WorkflowRecord(NamedTuple):
    """A journaled workflow without its parameters, which may contain a password or a token."""

    name: str
    context: str
    state: str
    step: int
    log: str
    created_at: datetime
    updated_at: datetime


def list_latest(database: Database, tables: JournalTables, subject: str, limit: int) -> list[WorkflowRecord]:
    """Return up to `limit` of the latest workflows of `subject` (usually a server uuid), newest first."""
    with database.read() as connection:
        rows = connection.execute(_build_statement(tables.workflows), {"b_subject": subject, "most": limit})
        return [WorkflowRecord(*row) for row in rows]


@cache
def _build_statement(workflows: sa.Table) -> Any:
    return (
        sa.select(*(workflows.c[name] for name in WorkflowRecord._fields))
        .where(workflows.c.subject == sa.bindparam("b_subject"))
        .order_by(workflows.c.created_at.desc())
        .limit(sa.bindparam("most", type_=sa.Integer))
    )
