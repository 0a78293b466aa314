"""Queries of scheduling decisions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.decision import Decision, pack, unpack, unpack_servers
from kilonova.db.api_schema import scheduler_decision_servers, scheduler_decisions
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_D, _S = scheduler_decisions.c, scheduler_decision_servers.c
_CHUNK: Final = 500
"""Rows to delete in one transaction, so that other writers do not wait long."""

_LISTED = (
    _D.id, _D.created_at, _D.request_id, _D.project_id, _D.scheduler, _D.outcome, _D.flavor, _D.server_count, _D.host,
    _D.milliseconds,
)  # fmt: skip
_INSERT = sa.insert(scheduler_decisions)
_INSERT_SERVERS = sa.insert(scheduler_decision_servers)
_NEWEST = sa.select(sa.func.max(_D.id))
_AGED = sa.select(sa.func.max(_D.id)).where(_D.created_at < sa.bindparam("b_oldest"))
_OLD = sa.select(_D.id).where(_D.id <= sa.bindparam("b_upto")).order_by(_D.id).limit(_CHUNK)
_DELETE = sa.delete(scheduler_decisions).where(_D.id.in_(sa.bindparam("b_ids", expanding=True)))
_DELETE_SERVERS = sa.delete(scheduler_decision_servers).where(_S.decision_id.in_(sa.bindparam("b_ids", expanding=True)))
_BY_ID = sa.select(_D.id, _D.decision).where(_D.id == sa.bindparam("b_id"))
_BY_IDS = sa.select(_D.id, _D.decision).where(_D.id.in_(sa.bindparam("b_ids", expanding=True)))
# Ids give only the order of insertion: each scheduler writes with a delay, and conductors write at once.
_NEWEST_FIRST = (_D.created_at.desc(), _D.id.desc())
_LATEST = sa.select(_D.decision).order_by(*_NEWEST_FIRST).limit(sa.bindparam("b_most"))
_SERVERS_OF = sa.select(_S.decision_id).where(_S.server_uuid == sa.bindparam("b_server"))
_OF_SERVER = sa.select(_D.id).where(_D.id.in_(_SERVERS_OF)).order_by(*_NEWEST_FIRST).limit(sa.bindparam("b_most"))
_OF_REQUEST = (
    sa.select(_D.id)
    .where(_D.request_id == sa.bindparam("b_request"))
    .order_by(*_NEWEST_FIRST)
    .limit(sa.bindparam("b_most"))
)


class DecisionSummary(msgspec.Struct, frozen=True):
    """A scheduling decision as shown in lists, without its full record."""

    id: int
    created_at: datetime
    request_id: str | None
    project_id: str
    scheduler: str
    outcome: str
    flavor: str
    server_count: int
    host: str
    milliseconds: float


@dataclass(frozen=True, slots=True)
class DecisionFilter:
    """Filters for a list of scheduling decisions; all must match. since, before: bounds of the creation time."""

    server: str | None = None
    request_id: str | None = None
    project_id: str | None = None
    outcome: str | None = None
    host: str | None = None
    since: datetime | None = None
    before: datetime | None = None


def insert(database: Database, decisions: Iterable[Decision]) -> None:
    """Insert records of scheduling decisions in one transaction."""
    rows = [(_to_row(decision), decision.servers) for decision in decisions]  # packed before the transaction begins
    with database.write() as connection:
        servers = []
        for row, uuids in rows:
            (decision_id,) = connection.execute(_INSERT, row).inserted_primary_key or (None,)
            servers += [{"decision_id": decision_id, "server_uuid": uuid} for uuid in dict.fromkeys(uuids)]
        if servers:
            connection.execute(_INSERT_SERVERS, servers)


def _to_row(decision: Decision) -> dict[str, Any]:
    return {
        "created_at": decision.at,
        "request_id": decision.request_id and decision.request_id[:64],
        "project_id": decision.project_id,
        "scheduler": decision.scheduler,
        "outcome": decision.outcome,
        "flavor": decision.spec.flavor.name if decision.spec is not None else "",
        "server_count": decision.server_count,
        "host": next(iter(decision.winners.values()), ""),
        "milliseconds": sum(decision.milliseconds.values()),
        "decision": pack(decision),
    }


def prune(database: Database, max_count: int, oldest: datetime | None) -> int:
    """Delete scheduling decisions beyond the newest `max_count`, and those older than `oldest`.

    Returns the number deleted. Ids can have gaps, so fewer than `max_count` decisions may remain, but never more.
    """
    with database.read() as connection:
        newest = connection.execute(_NEWEST).scalar() or 0
        aged = connection.execute(_AGED, {"b_oldest": oldest}).scalar() if oldest is not None else None
    upto, deleted = max(newest - max_count, aged or 0), 0
    if upto <= 0:
        return 0
    while chunk := _delete_chunk(database, upto):
        deleted += chunk
    return deleted


def _delete_chunk(database: Database, upto: int) -> int:
    with database.write() as connection:
        ids = list(connection.execute(_OLD, {"b_upto": upto}).scalars())
        if ids:
            connection.execute(_DELETE_SERVERS, {"b_ids": ids})
            connection.execute(_DELETE, {"b_ids": ids})
    return len(ids)


def list_summaries(
    database: Database, filters: DecisionFilter, limit: int, below: int | None = None
) -> list[DecisionSummary]:
    """Return up to `limit` summaries of the scheduling decisions that match `filters`, last stored first.

    below: return only decisions with a smaller id, for paging.
    """
    statement = sa.select(*_LISTED).where(*_build_conditions(filters)).order_by(_D.id.desc()).limit(limit)
    if below is not None:
        statement = statement.where(_D.id < below)
    with database.read() as connection:
        return [DecisionSummary(**row._mapping) for row in connection.execute(statement)]


def _build_conditions(filters: DecisionFilter) -> Iterator[sa.ColumnElement[bool]]:
    if filters.server is not None:
        yield _D.id.in_(sa.select(_S.decision_id).where(_S.server_uuid == filters.server))
    for column, value in (
        (_D.request_id, filters.request_id),
        (_D.project_id, filters.project_id),
        (_D.outcome, filters.outcome),
        (_D.host, filters.host),
    ):
        if value is not None:
            yield column == value
    if filters.since is not None:
        yield _D.created_at >= filters.since
    if filters.before is not None:
        yield _D.created_at < filters.before


def list_newest(database: Database, limit: int) -> list[Decision]:
    """Return the full records of the newest `limit` scheduling decisions, newest first."""
    with database.read() as connection:
        return [unpack(data) for data in connection.execute(_LATEST, {"b_most": limit}).scalars()]


def get(database: Database, decision_id: int) -> Decision | None:
    """Return the full record of a scheduling decision by id, or None."""
    with database.read() as connection:
        return _read(connection, decision_id)


def get_first_servers(database: Database, decision_ids: Sequence[int]) -> dict[int, str]:
    """Return the UUID of the first server of each scheduling decision, by the decision's id."""
    with database.read() as connection:
        rows = list(connection.execute(_BY_IDS, {"b_ids": list(decision_ids)}))
    return {row.id: servers[0] for row in rows if (servers := unpack_servers(row.decision))}


def list_ids_for_server(database: Database, server: str, limit: int) -> Sequence[int]:
    """Return the ids of the latest scheduling decisions for a server, newest first."""
    with database.read() as connection:
        return list(connection.execute(_OF_SERVER, {"b_server": server, "b_most": limit}).scalars())


def list_ids_for_request(database: Database, request_id: str, limit: int) -> Sequence[int]:
    """Return the ids of the latest scheduling decisions made for an API request, newest first."""
    with database.read() as connection:
        return list(connection.execute(_OF_REQUEST, {"b_request": request_id, "b_most": limit}).scalars())


def _read(connection: Connection, decision_id: int) -> Decision | None:
    row = connection.execute(_BY_ID, {"b_id": decision_id}).first()
    return None if row is None else unpack(row.decision)
