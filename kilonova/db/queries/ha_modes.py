"""Queries of the high availability modes of hosts and aggregates, and of the pause of the whole cloud."""

from __future__ import annotations

from typing import Final, NamedTuple

import sqlalchemy as sa

from kilonova.db.api_schema import aggregate_hosts, aggregates, ha_modes
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

HOST: Final = "host"
AGGREGATE: Final = "aggregate"
CLOUD: Final = "cloud"


class ModeRow(NamedTuple):
    """A stored mode. name: a host's name, an aggregate's uuid, or empty for the cloud. user_id: who set it."""

    scope: str
    name: str
    mode: str
    shared_storage: bool = False
    user_id: str | None = None


_M = ha_modes.c
_ALL = sa.select(*(_M[name] for name in ModeRow._fields)).order_by(_M.scope, _M.name)
_MEMBERS = (
    sa.select(aggregates.c.uuid, aggregate_hosts.c.host)
    .join(aggregate_hosts, aggregate_hosts.c.aggregate_id == aggregates.c.id)
    .where(aggregates.c.uuid.in_(sa.bindparam("b_uuids", expanding=True)))
)
_INSERT = sa.insert(ha_modes)
_DELETE = sa.delete(ha_modes).where(_M.scope == sa.bindparam("b_scope"), _M.name == sa.bindparam("b_name"))


def list_all(connection: Connection) -> list[ModeRow]:
    """Return all stored modes, including those of aggregates and hosts that were deleted."""
    return [ModeRow(*row) for row in connection.execute(_ALL)]


def list_members(connection: Connection, uuids: list[str]) -> list[tuple[str, str]]:
    """Return (aggregate uuid, host) for the hosts of these aggregates."""
    return [(row[0], row[1]) for row in connection.execute(_MEMBERS, {"b_uuids": uuids})] if uuids else []


def store(database: Database, row: ModeRow) -> None:
    """Insert or replace a mode."""
    for attempt in (1, 2):
        try:
            with database.write() as connection:
                delete(connection, row.scope, row.name)
                connection.execute(_INSERT, row._asdict())
            return
        except sa.exc.IntegrityError:  # a concurrent request has inserted it
            if attempt == 2:
                raise


def delete(connection: Connection, scope: str, name: str) -> bool:
    """Delete a mode; return False if there was none."""
    return connection.execute(_DELETE, {"b_scope": scope, "b_name": name}).rowcount > 0
