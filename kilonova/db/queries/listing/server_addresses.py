"""Queries of `instance_addresses`, the searchable copy of the fixed IPs in servers' `network_info`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import sqlalchemy as sa

from kilonova.db.cell_schema import instance_addresses, instances
from kilonova.sql.connection import Connection

_PAGE: Final = 1000
_I, _A = instances.c, instance_addresses.c
_DELETE = sa.delete(instance_addresses).where(_A.instance_uuid == sa.bindparam("b_uuid"))
_INSERT = sa.insert(instance_addresses)
_NOT_DELETED = _I.deleted == sa.false()
_LOCKED = sa.select(_I.network_info).where(_NOT_DELETED, _I.uuid == sa.bindparam("b_uuid")).with_for_update()
_NEXT = (
    sa.select(_I.id, _I.uuid, _I.network_info)
    .where(_NOT_DELETED, _I.id > sa.bindparam("b_after"))
    .order_by(_I.id)
    .limit(_PAGE)
    .subquery()
)
_NEXT_WITH_ADDRESSES = sa.select(*_NEXT.c, _A.address, _A.version).select_from(
    _NEXT.outerjoin(instance_addresses, _A.instance_uuid == _NEXT.c.uuid)
)
_ORPHANED = sa.select(_A.instance_uuid).distinct().where(~sa.exists().where(_I.uuid == _A.instance_uuid, _NOT_DELETED))


def add(connection: Connection, uuid: str, vifs: Iterable[dict[str, Any]]) -> None:
    """Insert the fixed IP addresses of a server that has no rows in the table yet."""
    rows = [
        {"instance_uuid": uuid, "address": address, "version": version}
        for address, version in _get_ip_versions(vifs).items()
    ]
    if rows:
        connection.execute(_INSERT, rows)


def remove(connection: Connection, uuid: str) -> None:
    """Delete the addresses of a server."""
    connection.execute(_DELETE, {"b_uuid": uuid})


def find_drift(connection: Connection) -> list[str]:
    """Return the servers whose address rows differ from their `network_info`.

    Both are read in one statement, so the comparison is consistent.
    """
    drifted, after = list(connection.execute(_ORPHANED).scalars()), 0
    while rows := connection.execute(_NEXT_WITH_ADDRESSES, {"b_after": after}).all():
        after = max(row.id for row in rows)
        stored: dict[str, dict[str, int]] = {row.uuid: {} for row in rows}
        for row in rows:
            if row.address is not None:
                stored[row.uuid][row.address] = row.version
        drifted += {row.uuid for row in rows if stored[row.uuid] != _get_ip_versions(row.network_info)}
    return drifted


def repair(connection: Connection, uuid: str) -> None:
    """Lock a server and rewrite its address rows from its `network_info`."""
    server = connection.execute(_LOCKED, {"b_uuid": uuid}).first()
    remove(connection, uuid)
    if server is not None:
        add(connection, uuid, server.network_info)


def _get_ip_versions(vifs: Iterable[dict[str, Any]]) -> dict[str, int]:
    return {fixed["address"]: fixed["version"] for vif in vifs for fixed in vif.get("fixed_ips", ())}
