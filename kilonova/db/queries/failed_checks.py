"""Queries of the reports of processes whose readiness checks fail."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import clock, json
from kilonova.db.api_schema import failed_checks
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

MAX_AGE: Final = 15.0
"""Seconds after which a report that is not repeated no longer counts, because its process may have ended."""
_PRUNE_AFTER: Final = 86400.0  # seconds


class Report(NamedTuple):
    """The failed checks of one process. ready: it can do without them, as without one of several cells."""

    process: str
    host: str
    pid: int
    ready: bool
    checks: Mapping[str, str]


_C = failed_checks.c
_INSERT = failed_checks.insert()
_DELETE = failed_checks.delete().where(sa.or_(_C.id == sa.bindparam("key"), _C.reported_at < sa.bindparam("cutoff")))
_LIST = (
    sa.select(*(_C[name] for name in Report._fields))
    .where(_C.reported_at >= sa.bindparam("cutoff"))
    .order_by(_C.process, _C.host, _C.pid)
)


def replace(database: Database, key: str, report: Report | None) -> None:
    """Store the report of the process with this key, or delete it. Also deletes those of long-gone processes."""
    with database.write() as connection:
        connection.execute(_DELETE, {"key": key, "cutoff": clock.after(-_PRUNE_AFTER)})
        if report is not None:
            stored = {"id": key, "checks": json.dump_str(report.checks), "reported_at": clock.utcnow()}
            connection.execute(_INSERT, report._asdict() | stored)


def list_current(connection: Connection) -> list[Report]:
    """Return the reports of the last MAX_AGE seconds."""
    rows = connection.execute(_LIST, {"cutoff": clock.after(-MAX_AGE)})
    return [Report(row.process, row.host, row.pid, bool(row.ready), json.loads(row.checks)) for row in rows]
