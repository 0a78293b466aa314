"""Queries of cell mappings and host mappings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db.api_schema import cell_mappings, host_mappings, instance_mappings
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_CELL: sa.BindParameter[str] = sa.bindparam("b_cell")
_EVERY = sa.select(cell_mappings).order_by(cell_mappings.c.id)
_ONE = sa.select(cell_mappings).where(cell_mappings.c.uuid == _CELL)
_HOSTS = (
    sa.select(cell_mappings.c.name, cell_mappings.c.uuid, host_mappings.c.host)
    .select_from(host_mappings.join(cell_mappings, cell_mappings.c.uuid == host_mappings.c.cell_uuid))
    .order_by(host_mappings.c.id)
)
_INSERT = cell_mappings.insert()
_UPDATE = cell_mappings.update().where(cell_mappings.c.uuid == _CELL)
_DELETE = cell_mappings.delete().where(cell_mappings.c.uuid == _CELL)
_DELETE_HOSTS = host_mappings.delete().where(host_mappings.c.cell_uuid == _CELL)
_DELETE_SERVERS = instance_mappings.delete().where(
    instance_mappings.c.cell_uuid == _CELL, instance_mappings.c.queued_for_delete == sa.true()
)
_SERVERS = (
    sa.select(instance_mappings.c.queued_for_delete, sa.func.count())
    .where(instance_mappings.c.cell_uuid == _CELL)
    .group_by(instance_mappings.c.queued_for_delete)
)


def list_all(database: Database) -> list[Any]:
    """Return all cells, oldest first."""
    with database.read() as connection:
        return read_all(connection)


def read_all(connection: Connection) -> list[Any]:
    """Return all cells, oldest first, on an open connection."""
    return list(connection.execute(_EVERY))


def find(connection: Connection, uuid: str) -> Any | None:
    """Return a cell by uuid, or None."""
    return connection.execute(_ONE, {"b_cell": uuid}).first()


def insert(connection: Connection, row: Mapping[str, Any]) -> None:
    """Insert a cell mapping, which registers a cell, into the API database."""
    connection.execute(_INSERT, dict(row))


def update(connection: Connection, uuid: str, values: Mapping[str, Any]) -> None:
    """Update columns of a cell."""
    connection.execute(cell_mappings.update().where(cell_mappings.c.uuid == uuid).values(**values))


def remove(connection: Connection, uuid: str) -> None:
    """Delete a cell with the mappings of its hosts and of its deleted servers."""
    for statement in (_DELETE_SERVERS, _DELETE_HOSTS, _DELETE):
        connection.execute(statement, {"b_cell": uuid})


def count_servers(connection: Connection, uuid: str) -> tuple[int, int]:
    """Return the numbers of (non-deleted, deleted) servers that are mapped to a cell."""
    counts = {bool(deleted): int(count) for deleted, count in connection.execute(_SERVERS, {"b_cell": uuid})}
    return counts.get(False, 0), counts.get(True, 0)


def list_hosts(connection: Connection) -> list[tuple[str | None, str, str]]:
    """Return all hosts as (cell name, cell uuid, host), in the order of discovery."""
    return [(row.name, row.uuid, row.host) for row in connection.execute(_HOSTS)]


def ensure(database: Database, uuid: str, name: str, transport_url: str, database_connection: str) -> None:
    """Insert a cell mapping, or update its name, transport URL and database URL if it exists."""
    values = {"name": name, "transport_url": transport_url, "database_connection": database_connection}
    with database.write() as connection:
        if not connection.execute(_UPDATE, {"b_cell": uuid, **values, "updated_at": clock.utcnow()}).rowcount:
            insert(connection, {"uuid": uuid, **values})
