"""Queries of services, drains and unfinished workflows, for `kilonova status` and the conductor's metrics."""

from __future__ import annotations

from datetime import datetime
from functools import cache
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.core import json, releases
from kilonova.db.cell_schema import agents, compute_nodes, move_batches, services
from kilonova.db.queries.agent_liveness import SERVICE_UP_AT
from kilonova.db.queries.workflows.journal_statements import HELD, LIVE, JournalTables
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_S, _B = services.c, move_batches.c
_SERVICE_COUNTS = (
    sa.select(_S.binary, _S.disabled, _S.forced_down, SERVICE_UP_AT, sa.func.count(), _S.fault)
    .select_from(services.outerjoin(agents, agents.c.id == _S.agent))
    .where(_S.deleted.is_(False))
    .group_by(_S.binary, _S.disabled, _S.forced_down, _S.last_seen_up, agents.c.last_seen_up, agents.c.presumed_up_at)
    .group_by(_S.fault)
)
_STATS = sa.select(compute_nodes.c.host, compute_nodes.c.stats)
_OWN_RELEASES = sa.select(_S.id, _S.kilonova_release).where(_S.kilonova_release.is_not(None))
_BATCHES = sa.select(_B.host, _B.kind, _B.status).order_by(_B.id)


class ServiceCount(NamedTuple):
    """The number of services that have the same flags and heartbeat, such as the hosts of one agent."""

    binary: str
    disabled: bool
    forced_down: bool
    up_at: datetime | None
    number: int
    fault: str | None


class WorkflowCount(NamedTuple):
    """The number of workflows of one kind in one state, and the creation time of the oldest."""

    name: str
    state: str
    number: int
    oldest: datetime


class WaitingWorkflow(NamedTuple):
    """An unfinished workflow. has_conductor: a conductor with a valid lease owns it."""

    id: str
    name: str
    subject: str
    state: str
    step: int
    log: str
    created_at: datetime
    updated_at: datetime
    has_conductor: bool


class _JournalQueries(NamedTuple):
    counts: Any
    conductors: Any
    waiting: Any
    waiting_count: Any


def count_services(connection: Connection) -> list[ServiceCount]:
    """Return the numbers of a cell's services."""
    return list(map(ServiceCount._make, connection.execute(_SERVICE_COUNTS)))


def get_releases(connection: Connection) -> dict[str, str | None]:
    """Return the release of Kilonova of each host's agent; None if no agent has reported the host."""
    return {host: releases.get_agent_release(json.loads(stats)) for host, stats in connection.execute(_STATS)}


def get_service_releases(connection: Connection) -> dict[int, str]:
    """Return the release of Kilonova of each conductor and scheduler that records it, by the id of its service."""
    return {row[0]: row[1] for row in connection.execute(_OWN_RELEASES)}


def get_latest_batches(connection: Connection) -> dict[str, tuple[str, str]]:
    """Return the kind and the status of each host's latest move batch, such as a drain."""
    return {host: (kind, status) for host, kind, status in connection.execute(_BATCHES)}


def count_workflows(connection: Connection, tables: JournalTables) -> list[WorkflowCount]:
    """Return the numbers of stored workflows, except those that have succeeded."""
    return list(map(WorkflowCount._make, connection.execute(_get_queries(connection, tables).counts)))


def list_conductors(connection: Connection, tables: JournalTables) -> list[str]:
    """Return the names of the conductors that have a valid lease in this database."""
    return list(connection.execute(_get_queries(connection, tables).conductors).scalars())


def list_waiting_workflows(
    connection: Connection, tables: JournalTables, limit: int
) -> tuple[int, list[WaitingWorkflow]]:
    """Return the number of workflows that wait or have no conductor, and up to `limit` of them, oldest first."""
    queries = _get_queries(connection, tables)
    rows = list(map(WaitingWorkflow._make, connection.execute(queries.waiting, {"b_limit": limit})))
    return len(rows) if len(rows) < limit else connection.execute(queries.waiting_count).scalar_one(), rows


def _get_queries(connection: Connection, tables: JournalTables) -> _JournalQueries:
    return _build_queries(connection.dialect.name, tables)


@cache
def _build_queries(dialect: str, tables: JournalTables) -> _JournalQueries:
    w, c = tables.workflows.c, tables.conductors.c
    has_lease = c.lease_until >= Database.clock(dialect)
    owned = tables.workflows.outerjoin(tables.conductors, sa.and_(c.id == w.owner, has_lease))
    retries = w.epoch > 2  # during an outage, the engine claims a running workflow again for each try
    waits = (w.state.in_((*LIVE, HELD)), sa.or_(w.state == "parked", retries, c.id.is_(None)))
    return _JournalQueries(
        counts=sa.select(w.name, w.state, sa.func.count(), sa.func.min(w.created_at))
        .where(w.state.in_((*LIVE, HELD, "undone", "failed")))
        .group_by(w.name, w.state),
        conductors=sa.select(c.id).where(has_lease).order_by(c.id),
        waiting=sa.select(*(w[name] for name in WaitingWorkflow._fields[:-1]), c.id.is_not(None))
        .select_from(owned)
        .where(*waits)
        .order_by(w.created_at, w.id)
        .limit(sa.bindparam("b_limit", type_=sa.Integer)),
        waiting_count=sa.select(sa.func.count()).select_from(owned).where(*waits),
    )
