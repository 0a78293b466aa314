"""Queries of share mappings: the Manila shares that are attached to servers."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.server import ServerShare
from kilonova.db.cell_schema import instances, share_mapping
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_C = share_mapping.c
_FIELDS: Final = ServerShare.__struct_fields__
_SELECT = sa.select(*(_C[name] for name in _FIELDS)).order_by(_C.id)

_INSERT = sa.insert(share_mapping)
_OF = _SELECT.where(_C.instance_uuid == sa.bindparam("b_server"))
_ALIVE = sa.exists().where(instances.c.uuid == _C.instance_uuid, instances.c.deleted == sa.false())
_OF_SHARE = _SELECT.where(_C.share_id == sa.bindparam("b_share"), _ALIVE)
_IS_NOVAS = sa.exists().where(instances.c.uuid == _C.instance_uuid, instances.c.owner.is_not(None))
_OF_DELETED = _SELECT.where(sa.not_(_ALIVE), sa.not_(_IS_NOVAS))
_GRANTED = _SELECT.where(_C.access_to.is_not(None))
_DELETE = sa.delete(share_mapping).where(_C.uuid == sa.bindparam("b_uuid"))
_SET_ACCESS = (
    sa.update(share_mapping)
    .where(_C.uuid == sa.bindparam("b_uuid"))
    .values(access_to=sa.bindparam("b_access_to"), updated_at=sa.bindparam("b_now"))
)
_SET_STATUS = (
    sa.update(share_mapping)
    .where(
        _C.instance_uuid == sa.bindparam("b_server"),
        _C.share_id.in_(sa.bindparam("b_shares", expanding=True)),
        _C.status.in_(sa.bindparam("b_from", expanding=True)),
    )
    .values(status=sa.bindparam("b_status"), updated_at=sa.bindparam("b_now"))
)


def insert(connection: Connection, share: ServerShare) -> None:
    """Insert a share of a server."""
    connection.execute(_INSERT, {name: getattr(share, name) for name in _FIELDS} | {"created_at": clock.utcnow()})


def list_for_server(database: Database, server: str) -> list[ServerShare]:
    """Return the shares of a server, in the order in which they were attached."""
    with database.read() as connection:
        return read(connection, server)


def read(connection: Connection, server: str) -> list[ServerShare]:
    """Return the shares of a server in the order in which they were attached, on an open connection."""
    return _fetch(connection, _OF, {"b_server": server})


def list_for_share(database: Database, share: str) -> list[ServerShare]:
    """Return the share mappings of one share, one for each server to which it is attached and that is not deleted."""
    with database.read() as connection:
        return _fetch(connection, _OF_SHARE, {"b_share": share})


def list_for_deleted_servers(database: Database) -> list[ServerShare]:
    """Return the share mappings of deleted servers, whose access could not be revoked at deletion."""
    with database.read() as connection:
        return _fetch(connection, _OF_DELETED, {})


def list_granted(database: Database) -> list[ServerShare]:
    """Return the share mappings that need an access rule."""
    with database.read() as connection:
        return _fetch(connection, _GRANTED, {})


def set_access(connection: Connection, uuid: str, access_to: str | None) -> None:
    """Record the IP address or CephFS user that needs access to the share; None if no access is needed."""
    connection.execute(_SET_ACCESS, {"b_uuid": uuid, "b_access_to": access_to, "b_now": clock.utcnow()})


def set_status(
    connection: Connection, server: str, shares: Collection[str], status: str, *, before: Collection[str]
) -> None:
    """Set the status of the given shares of a server, if their current status is in `before`."""
    if shares:
        values = {"b_server": server, "b_shares": list(shares), "b_from": list(before)}
        connection.execute(_SET_STATUS, values | {"b_status": status, "b_now": clock.utcnow()})


def delete(connection: Connection, uuid: str) -> None:
    """Delete a share mapping."""
    connection.execute(_DELETE, {"b_uuid": uuid})


def _fetch(connection: Connection, statement: Any, values: dict[str, Any]) -> list[ServerShare]:
    return [ServerShare(*row) for row in connection.execute(statement, values).all()]
