"""Queries of block device mappings."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.server import BlockDevice
from kilonova.db.cell_schema import block_device_mapping, stray_guests
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_C = block_device_mapping.c
FIELDS: tuple[str, ...] = BlockDevice.__struct_fields__
_COLUMNS = tuple(_C[name] for name in FIELDS)

_INSERT = sa.insert(block_device_mapping)
_OF = sa.select(*_COLUMNS).where(_C.instance_uuid == sa.bindparam("b_uuid")).order_by(_C.id)
_OF_VOLUME = sa.select(_C.instance_uuid).where(_C.volume_id == sa.bindparam("b_volume"))
_OTHER_USERS = sa.union_all(
    _OF_VOLUME.where(_C.instance_uuid != sa.bindparam("b_uuid"), _C.attachment_id.is_not(None)),
    sa.select(stray_guests.c.guest_uuid),
)
_DELETE = sa.delete(block_device_mapping).where(_C.uuid == sa.bindparam("b_uuid"))
_DELETE_OF = sa.delete(block_device_mapping).where(_C.instance_uuid == sa.bindparam("b_uuid"))
_CHANGE = {
    name: sa.update(block_device_mapping)
    .where(_C.uuid == sa.bindparam("b_uuid"))
    .values({_C[name]: sa.bindparam("b_value"), _C.updated_at: sa.bindparam("b_now")})
    for name in (
        "volume_id",
        "attachment_id",
        "connection_info",
        "device_name",
        "delete_on_termination",
        "volume_size",
        "image_id",
    )
}


def insert(connection: Connection, server: str, devices: Iterable[BlockDevice]) -> None:
    """Insert block devices of a server."""
    now = clock.utcnow()
    rows = [
        {name: getattr(device, name) for name in FIELDS} | {"instance_uuid": server, "created_at": now}
        for device in devices
    ]
    if rows:
        connection.execute(_INSERT, rows)


def list_for_server(database: Database, server: str) -> list[BlockDevice]:
    """Return the block devices of a server, in the order in which they were added."""
    with database.read() as connection:
        return read(connection, server)


def read(connection: Connection, server: str) -> list[BlockDevice]:
    """Return the block devices of a server in the order in which they were added, on an open connection."""
    rows: Sequence[Any] = connection.execute(_OF, {"b_uuid": server}).all()
    return [BlockDevice(**dict(zip(FIELDS, row, strict=True))) for row in rows]


def list_servers_with_volume(database: Database, volume: str) -> list[str]:
    """Return the servers to which a volume is attached."""
    with database.read() as connection:
        return list(connection.execute(_OF_VOLUME, {"b_volume": volume}).scalars())


def list_possible_users(connection: Connection, volume: str, besides: str) -> list[str]:
    """Return the other servers that have a volume, and all stray guests."""
    return list(connection.execute(_OTHER_USERS, {"b_volume": volume, "b_uuid": besides}).scalars())


def update(connection: Connection, uuid: str, **values: Any) -> None:
    """Update columns of a block device."""
    for name, value in values.items():
        connection.execute(_CHANGE[name], {"b_uuid": uuid, "b_value": value, "b_now": clock.utcnow()})


def delete(connection: Connection, uuid: str) -> None:
    """Delete a block device."""
    connection.execute(_DELETE, {"b_uuid": uuid})


def delete_for_server(connection: Connection, server: str) -> None:
    """Delete all block devices of a server."""
    connection.execute(_DELETE_OF, {"b_uuid": server})
