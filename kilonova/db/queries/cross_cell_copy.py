"""Queries that copy all rows of a server to another cell's database, where they get new numeric ids."""

from __future__ import annotations

from typing import Any, Final

import sqlalchemy as sa

from kilonova.db import cell_schema
from kilonova.db.cell_schema import instance_actions, instance_actions_events, instances
from kilonova.db.queries.archive import DROPPED, SERVER_UUID_COLUMNS
from kilonova.sql.connection import Connection

Rows = dict[sa.Table, list[dict[str, Any]]]

_UUID: Final[sa.BindParameter[str]] = sa.bindparam("b_uuid")
_OWNERS: Final = {table: table.c.instance_uuid for table in (*DROPPED, cell_schema.share_mapping)} | SERVER_UUID_COLUMNS
_ACTION_IDS = sa.select(instance_actions.c.id).where(instance_actions.c.instance_uuid == _UUID)
_WHERE = {table: owner == _UUID for table, owner in _OWNERS.items()} | {
    instance_actions_events: instance_actions_events.c.action_id.in_(_ACTION_IDS)
}
_READ = {table: sa.select(table).where(own).order_by(*table.primary_key) for table, own in _WHERE.items()}
_INSERT = {table: sa.insert(table) for table in _READ}
_DELETE = [sa.delete(table).where(_WHERE[table]) for table in _OWNERS]  # events are deleted by cascade


def read(connection: Connection, uuid: str) -> Rows:
    """Return the rows of a server by table."""
    return {
        table: [
            dict(zip(map(str, table.c.keys()), row, strict=True)) for row in connection.execute(query, {"b_uuid": uuid})
        ]
        for table, query in _READ.items()
    }


def insert(connection: Connection, uuid: str, rows: Rows) -> None:
    """Insert the rows of a server that were read from another cell, with its task_state cleared.

    The server must not exist in this cell yet.
    """
    for table in _OWNERS:
        _insert(
            connection,
            table,
            [row | {"task_state": None} for row in rows[table]] if table is instances else rows[table],
        )
    new_ids = sorted(connection.execute(_ACTION_IDS, {"b_uuid": uuid}).scalars())
    action_ids = dict(zip((row["id"] for row in rows[instance_actions]), new_ids, strict=True))
    events = [row | {"action_id": action_ids[row["action_id"]]} for row in rows[instance_actions_events]]
    _insert(connection, instance_actions_events, events)


def _insert(connection: Connection, table: sa.Table, rows: list[dict[str, Any]]) -> None:
    if rows:
        connection.execute(_INSERT[table], [{name: row[name] for name in row if name != "id"} for row in rows])


def delete(connection: Connection, uuid: str) -> None:
    """Delete all rows of a server from this cell, because the server belongs to another cell."""
    for statement in _DELETE:
        connection.execute(statement, {"b_uuid": uuid})
