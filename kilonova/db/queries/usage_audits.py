"""Queries of the usage audit: its records, and the servers of a host that existed in a period."""

from __future__ import annotations

from datetime import datetime
from typing import Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import clock, owners
from kilonova.core.server import Server
from kilonova.db.cell_schema import instances, services, usage_audits
from kilonova.db.queries.servers import COLUMNS, from_row
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

RUNNING: Final = "RUNNING"
DONE: Final = "DONE"
_COMPUTE: Final = "nova-compute"

_A, _I = usage_audits.c, instances.c
_OF_PERIOD = (_A.period_beginning == sa.bindparam("b_start"), _A.period_ending == sa.bindparam("b_end"))
_OF_HOST = (_A.host == sa.bindparam("b_host"), *_OF_PERIOD)


class UsageAudit(NamedTuple):
    """The record of one host's periodic instance usage audit.

    instances: number of servers for which a usage notification was due.
    errors: number of notifications not sent.
    """

    host: str
    state: str
    instances: int
    errors: int
    message: str
    touched_at: datetime


_LAST_TOUCHED = sa.func.coalesce(_A.updated_at, _A.created_at)
_SELECT = (
    sa.select(
        *[_A[name] for name in UsageAudit._fields[:-1]], sa.type_coerce(_LAST_TOUCHED, _A.created_at.type).label("at")
    )
    .where(*_OF_PERIOD)
    .order_by(_A.host)
)
_HOSTS = (
    sa.select(services.c.host)
    .where(services.c.binary == _COMPUTE, services.c.deleted == sa.false())
    .order_by(services.c.host)
)
_OWN_HOSTS = _HOSTS.where(sa.func.coalesce(services.c.owner, "") != owners.NOVA)
_UPDATE = (
    sa.update(usage_audits)
    .where(*_OF_HOST, sa.bindparam("b_touched", type_=_A.created_at.type) == _LAST_TOUCHED, _A.state == RUNNING)
    .values({
        name: sa.bindparam(f"v_{name}", type_=_A[name].type)
        for name in ("state", "instances", "errors", "message", "updated_at")
    })
)  # fmt: skip
_DELETE_OLD = sa.delete(usage_audits).where(_A.period_ending < sa.bindparam("b_before"))
_SERVERS = (
    sa.select(*COLUMNS)
    .where(
        _I.host == sa.bindparam("b_host"),
        _I.launched_at < sa.bindparam("b_end"),
        sa.or_(_I.terminated_at.is_(None), _I.terminated_at > sa.bindparam("b_start")),
        _I.id > sa.bindparam("b_after"),
    )
    .order_by(_I.id)
    .limit(sa.bindparam("b_limit"))
)


def list_for_period(connection: Connection, start: datetime, end: datetime) -> list[UsageAudit]:
    """Return the audit records of all hosts for a period."""
    return [UsageAudit(*row) for row in connection.execute(_SELECT, {"b_start": start, "b_end": end})]


def list_hosts(connection: Connection, *, with_novas: bool = True) -> list[str]:
    """Return the hosts that have a compute service. with_novas: also those that Nova owns."""
    return [str(host) for host in connection.execute(_HOSTS if with_novas else _OWN_HOSTS).scalars()]


def begin(database: Database, host: str, start: datetime, end: datetime) -> UsageAudit | None:
    """Record the start of a host's audit. Returns None if another conductor has already started it."""
    audit = UsageAudit(host, RUNNING, 0, 0, "", clock.utcnow())
    values = audit._asdict() | {"period_beginning": start, "period_ending": end, "created_at": audit.touched_at}
    del values["touched_at"]
    try:
        with database.write() as connection:
            connection.execute(sa.insert(usage_audits), values)
    except sa.exc.IntegrityError:
        return None
    return audit


def update(
    connection: Connection, start: datetime, end: datetime, known: UsageAudit, new: UsageAudit
) -> UsageAudit | None:
    """Replace the audit record `known` with `new`. Returns None if another conductor has changed it."""
    now = max(clock.utcnow(), known.touched_at)
    where = {"b_host": known.host, "b_start": start, "b_end": end, "b_touched": known.touched_at}
    values = {f"v_{name}": getattr(new, name) for name in ("state", "instances", "errors", "message")}
    changed = connection.execute(_UPDATE, where | values | {"v_updated_at": now}).rowcount
    return new._replace(touched_at=now) if changed else None


def delete_before(connection: Connection, moment: datetime) -> None:
    """Delete the records of periods that ended before this moment."""
    connection.execute(_DELETE_OLD, {"b_before": moment})


def list_servers(
    connection: Connection, host: str, start: datetime, end: datetime, after: int, limit: int
) -> list[Server]:
    """Return up to `limit` servers that ran on a host in the period, even if deleted, with an id above `after`."""
    values = {"b_host": host, "b_start": start, "b_end": end, "b_after": after, "b_limit": limit}
    return [from_row(row) for row in connection.execute(_SERVERS, values)]
