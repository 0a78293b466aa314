"""Replaces and deletes imported servers in Kilonova's databases."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import json
from kilonova.db import api_schema, cell_schema
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.takeover import records
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.rows import insert

SERVER_COLUMNS: Final = {"instances": "uuid", "tags": "resource_id"} | dict.fromkeys(
    (
        "instance_extra", "instance_addresses", "block_device_mapping", "share_mapping", "instance_actions",
        "instance_faults", "migrations",
    ),
    "instance_uuid",
)  # fmt: skip
"""The tables of a cell whose rows belong to a server, with the column that has its UUID. Events belong to actions."""
API_TABLES: Final = (api_schema.instance_mappings, api_schema.request_specs)

_UUIDS: Final[sa.BindParameter[Any]] = sa.bindparam("b_uuids", expanding=True)
_CELL_TABLES: Final = cell_schema.metadata.tables
_DELETE_IN_API: Final = [table.delete().where(table.c.instance_uuid.in_(_UUIDS)) for table in API_TABLES]
_DELETE_IN_CELL: Final = [
    *(
        _CELL_TABLES[name].delete().where(_CELL_TABLES[name].c[column].in_(_UUIDS))
        for name, column in SERVER_COLUMNS.items()
    ),
    records.servers.delete().where(records.servers.c.instance_uuid.in_(_UUIDS)),
]
_MAPPED_ELSEWHERE = sa.select(api_schema.instance_mappings.c.instance_uuid).where(
    api_schema.instance_mappings.c.instance_uuid.in_(_UUIDS),
    api_schema.instance_mappings.c.cell_uuid != sa.bindparam("b_cell"),
)
_R = records.servers.c
_STORED = (
    sa.select(_R.id, _R.instance_uuid, _R.fingerprint)
    .where(_R.id > sa.bindparam("b_after"), _R.id <= sa.bindparam("b_last"))
    .order_by(_R.id)
)
_MAX_ID: Final = 2**31 - 1
_BATCH: Final = 500


class CellWriter:
    """Writes the servers of one cell. The API database is written first, so that an interrupted page is repeated."""

    def __init__(self, api: Database, uuid: str, database: Database) -> None:
        self._api, self._uuid, self._database = api, uuid, database

    def read_fingerprints(self, after: int, last: int | None) -> dict[str, str]:
        """Return the fingerprints of the copied servers in a range of ids, by UUID. last: None for no limit."""
        with self._database.read() as connection:
            rows = connection.execute(_STORED, {"b_after": after, "b_last": _MAX_ID if last is None else last})
        return {row.instance_uuid: row.fingerprint for row in rows}

    def remove(self, uuids: Sequence[str]) -> None:
        """Delete servers that Nova no longer has in this cell. One that has moved to another keeps its mapping."""
        for start in range(0, len(uuids), _BATCH):
            batch = list(uuids[start : start + _BATCH])
            with self._api.write() as connection:
                moved = set(connection.execute(_MAPPED_ELSEWHERE, {"b_uuids": batch, "b_cell": self._uuid}).scalars())
                delete_in_api(connection, sorted(set(batch) - moved))
            with self._database.write() as connection:
                delete_in_cell(connection, batch)

    def replace(self, servers: Sequence[tuple[ConvertedServer, str]]) -> None:
        """Write servers, each with its fingerprint."""
        if servers:
            with self._api.write() as connection:
                replace_in_api(connection, [server for server, _ in servers])
            with self._database.write() as connection:
                replace_in_cell(connection, servers)


def delete_in_api(connection: Connection, uuids: Sequence[str]) -> None:
    """Delete the mappings and request specs of servers."""
    for statement in _DELETE_IN_API if uuids else ():
        connection.execute(statement, {"b_uuids": list(uuids)})


def delete_in_cell(connection: Connection, uuids: Sequence[str]) -> None:
    """Delete all rows of servers in a cell."""
    for statement in _DELETE_IN_CELL if uuids else ():
        connection.execute(statement, {"b_uuids": list(uuids)})


def replace_in_api(connection: Connection, servers: Sequence[ConvertedServer]) -> None:
    """Write the mappings and request specs of servers."""
    delete_in_api(connection, [server.instance["uuid"] for server in servers])
    for table in API_TABLES:
        insert(connection, table, [row for server in servers for row in server.api_rows[table.name]])


def replace_in_cell(connection: Connection, servers: Sequence[tuple[ConvertedServer, str]]) -> None:
    """Write the rows of servers in a cell, each with its fingerprint."""
    delete_in_cell(connection, [server.instance["uuid"] for server, _ in servers])
    for name in servers[0][0].cell_rows if servers else ():
        insert(connection, _CELL_TABLES[name], [row for server, _ in servers for row in server.cell_rows[name]])
    insert(connection, records.servers, [_to_record(*entry) for entry in servers])


def _to_record(server: ConvertedServer, fingerprint: str) -> dict[str, Any]:
    row = server.instance
    return {
        "id": row["id"],
        "instance_uuid": row["uuid"],
        "fingerprint": fingerprint,
        "kept": json.dump_str(server.kept),
    }
