"""Reads the rows that describe a server and its unfinished work, for its host to keep, and writes them back.

They are stored on hosts, as compressed JSON with the names of tables and columns. So a column that a later release adds
needs a default, and one that it drops is ignored.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Sequence
from datetime import datetime
from functools import cache
from typing import Any, Final

import msgspec
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db import cell_schema
from kilonova.db.cell_schema import instances, migrations, workflows
from kilonova.db.queries import servers
from kilonova.db.queries.listing import server_addresses
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.db.queries.workflows.journal_statements import HELD, LIVE
from kilonova.sql.connection import Connection

Row = dict[str, Any]
Rows = dict[str, list[Row]]
"""Rows by the name of their table. They lack numeric ids, and the column with the server's uuid."""

_UUID: Final[sa.BindParameter[str]] = sa.bindparam("b_uuid")
_OWNERS: Final[dict[sa.Table, str]] = {
    instances: "uuid",
    cell_schema.instance_extra: "instance_uuid",
    cell_schema.block_device_mapping: "instance_uuid",
    cell_schema.share_mapping: "instance_uuid",
    cell_schema.tags: "resource_id",
    cell_schema.workflow_events: "subject",
    migrations: "instance_uuid",
    workflows: "subject",
}
_IS_UNFINISHED: Final = {
    migrations: sa.or_(*(migrations.c.status == sa.literal_column(f"'{each}'") for each in ("done", *UNDER_WAY))),
    workflows: sa.or_(*(workflows.c.state == sa.literal_column(f"'{each}'") for each in (*LIVE, HELD))),
}
_WHERE: Final = {
    table: sa.and_(table.c[owner] == _UUID, _IS_UNFINISHED.get(table, sa.true())) for table, owner in _OWNERS.items()
}
_INSERT: Final = {table: sa.insert(table) for table in _OWNERS}
_DELETE: Final = {table: sa.delete(table).where(table.c[owner] == _UUID) for table, owner in _OWNERS.items()}
_DELETE_WORKFLOW = sa.delete(workflows).where(workflows.c.id == sa.bindparam("b_id"), workflows.c.subject == _UUID)
_DELETE_MIGRATION = sa.delete(migrations).where(
    migrations.c.uuid == sa.bindparam("b_id"), migrations.c.instance_uuid == _UUID
)
_SET_VERSION = sa.update(instances).where(instances.c.uuid == _UUID).values(version=sa.bindparam("b_version"))
_END_MIGRATIONS = (
    sa.update(migrations)
    .where(_WHERE[migrations])
    .values(status=sa.case((migrations.c.status == "done", "completed"), else_="error"))
)
_END_WORKFLOWS = (
    sa.update(workflows)
    .where(_WHERE[workflows])
    .values(state="undone", params="{}", error=sa.bindparam("b_error"), updated_at=sa.bindparam("b_now"))
)
_NOT_REPLACED: Final = ("version", "project_id", "owner", "updated_at")


@cache
def _build_read() -> tuple[sa.Select[Any], list[tuple[sa.Table, slice, list[str]]]]:
    """Return one statement for all tables, and the columns of each in its result.

    Each table is joined to a number of its own, so that the rows of two tables are never multiplied.
    """
    numbers = [sa.literal_column(str(number), sa.Integer) for number in range(len(_OWNERS))]
    parts = sa.union_all(*(sa.select(number.label("part")) for number in numbers)).subquery("parts")
    joined: sa.FromClause = parts
    columns, layout = [parts.c.part], []
    for number, (table, owner) in zip(numbers, _OWNERS.items(), strict=True):
        joined = joined.outerjoin(table, sa.and_(parts.c.part == number, _WHERE[table]))
        names = [owner, *(column.name for column in table.c if column.name != owner)]
        layout.append((table, slice(len(columns), len(columns) + len(names)), names[1:]))
        columns += [table.c[name].label(f"c{len(columns) + index}") for index, name in enumerate(names)]
    return sa.select(*columns).select_from(joined), layout


def read(connection: Connection, uuid: str) -> Rows:
    """Return a server's rows, as of one moment."""
    statement, layout = _build_read()
    rows: Rows = {table.name: [] for table in _OWNERS}
    for result in connection.execute(statement, {"b_uuid": uuid}):
        table, place, names = layout[result[0]]
        owner, *values = result[place]
        if owner is not None:
            rows[table.name].append(dict(zip(names, values, strict=True)))
    for table in _OWNERS:
        if "id" in table.c and len(rows[table.name]) > 1:
            rows[table.name].sort(key=lambda row: row["id"])
    return rows


def encode(rows: Rows) -> bytes:
    """Return a server's rows in the form that hosts keep."""
    return zlib.compress(msgspec.json.encode(rows), 1)


def decode(data: bytes) -> Rows:
    """Return the rows that `encode` was given, by this release or an earlier one. Raises ValueError."""
    try:
        stored = msgspec.json.decode(zlib.decompress(data), type=Rows)
    except (zlib.error, msgspec.MsgspecError) as error:
        raise ValueError(f"The saved record cannot be read: {error}") from error
    return {table.name: [_to_row(table, row) for row in stored.get(table.name, ())] for table in _OWNERS}


def _to_row(table: sa.Table, stored: Row) -> Row:
    return {
        name: datetime.fromisoformat(value) if value and isinstance(table.c[name].type, sa.DateTime) else value
        for name, value in stored.items()
        if name in table.c
    }


def replace(connection: Connection, uuid: str, rows: Rows, reason: str) -> None:
    """Make these the rows of a server, which the caller has locked.

    Its other unfinished migrations and workflows end without an undo, the latter with `reason` as their error.
    """
    key, (saved,), current = {"b_uuid": uuid}, rows[instances.name], servers.read(connection, uuid)
    if current is None:
        _insert(connection, instances, uuid, [saved])
        server_addresses.add(connection, uuid, saved["network_info"])
        connection.announce(uuid)
    else:
        values = {name: value for name, value in saved.items() if name not in ("id", *_NOT_REPLACED)}
        servers.update(connection, uuid, values, tasks=(current.task_state,))
        connection.execute(_SET_VERSION, key | {"b_version": max(saved["version"], current.version) + 1})
    connection.execute(_END_MIGRATIONS, key)
    connection.execute(_END_WORKFLOWS, key | {"b_error": reason, "b_now": clock.utcnow()})
    _delete_each(connection, _DELETE_MIGRATION, uuid, (row["uuid"] for row in rows[migrations.name]))
    _delete_each(connection, _DELETE_WORKFLOW, uuid, (row["id"] for row in rows[workflows.name]))
    for table in _OWNERS:
        if table is not instances:
            if table not in _IS_UNFINISHED:
                connection.execute(_DELETE[table], key)
            _insert(connection, table, uuid, rows[table.name])


def _delete_each(connection: Connection, statement: sa.Delete, uuid: str, ids: Iterable[str]) -> None:
    for id_ in ids:
        connection.execute(statement, {"b_uuid": uuid, "b_id": id_})


def _insert(connection: Connection, table: sa.Table, uuid: str, rows: Sequence[Row]) -> None:
    for row in rows:
        values = {name: value for name, value in row.items() if name != "id" or table is workflows}
        connection.execute(_INSERT[table], values | {_OWNERS[table]: uuid})
