"""Copies the rows of the usage audit that are new since the last pass. A large cloud has millions of them."""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa

from kilonova.db.cell_schema import usage_audits
from kilonova.sql.engine import Database
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import fit_history, insert
from kilonova.takeover.snapshot import Snapshot

USAGE_AUDIT: Final = "instance_usage_audit"
_OVERLAP: Final = 5000
"""How many of the copied rows are read again. Their audits may have been running, or a lower id not yet committed."""

_NEWEST = sa.select(sa.func.max(usage_audits.c.id))
_DELETE_ABOVE = usage_audits.delete().where(usage_audits.c.id > sa.bindparam("b_id"))
_DELETE_BELOW = usage_audits.delete().where(usage_audits.c.id < sa.bindparam("b_id"))


def copy(cell: Snapshot, database: Database | None, report: Report, *, rewrite: bool) -> None:
    """Bring a cell's audits up to date. Without a database, only count the rows that are left out."""
    log = cell.tables["task_log"].c
    others = sa.or_(log.task_name < USAGE_AUDIT, log.task_name > USAGE_AUDIT)  # ranges of an index
    report.left_out["task_log", "Nova reads only those of the usage audit"] += cell.count("task_log", others)
    if database is None:
        return
    (ends,) = cell.query(sa.select(sa.func.min(log.id).label("first"), sa.func.max(log.id).label("last")))
    with database.write() as connection:
        after = -1 if rewrite else min(connection.execute(_NEWEST).scalar() or 0, ends["last"] or 0) - _OVERLAP
        connection.execute(_DELETE_ABOVE, {"b_id": after})
        connection.execute(_DELETE_BELOW, {"b_id": ends["first"] or 0})  # Nova has archived them
    for page in cell.iter_pages("task_log", after=after):
        rows = [row for row in page if row["task_name"] == USAGE_AUDIT and row["deleted"] == 0]
        with database.write() as connection:
            insert(
                connection, usage_audits, [fit_history(usage_audits, row, instances=row["task_items"]) for row in rows]
            )
