"""Queries of volume usage: the servers to poll, and totals of I/O counters that reset when a guest starts."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.core import states
from kilonova.db.cell_schema import block_device_mapping, instances, volume_usages
from kilonova.db.cell_schema.volume_usages import COUNTERS
from kilonova.sql.connection import Connection

_U, _I, _D = volume_usages.c, instances.c, block_device_mapping.c
_ONE = (_U.instance_uuid == sa.bindparam("b_server"), _U.volume_id == sa.bindparam("b_volume"))
_KNOWN = sa.select(volume_usages).where(*_ONE).with_for_update()
_INSERT = sa.insert(volume_usages)
_UPDATE = sa.update(volume_usages).where(*_ONE)
_DELETE_OLD = sa.delete(volume_usages).where(_U.refreshed_at < sa.bindparam("b_before"))
_WITH_VOLUMES = (
    sa.select(_I.id, _I.uuid, _I.host, _I.project_id, _I.user_id, _I.availability_zone)
    .where(
        _I.deleted == sa.false(),
        _I.host.is_not(None),
        _I.power_state == states.RUNNING,
        _I.id > sa.bindparam("b_after"),
        sa.exists().where(_D.instance_uuid == _I.uuid, _D.volume_id.is_not(None)),
    )
    .order_by(_I.id)
    .limit(500)
)


class ServerWithVolumes(NamedTuple):
    """A running server that has volumes."""

    id: int
    uuid: str
    host: str
    project_id: str
    user_id: str
    availability_zone: str | None


def list_server_page(connection: Connection, after: int) -> list[ServerWithVolumes]:
    """Return the next page of running servers that have volumes and an id above `after`."""
    return [ServerWithVolumes(*row) for row in connection.execute(_WITH_VOLUMES, {"b_after": after})]


def add(
    connection: Connection, server: str, volume: str, counters: Mapping[str, int], now: datetime, before: datetime
) -> dict[str, int] | None:
    """Add the growth of a guest's I/O counters to a volume's totals, and return the totals.

    Returns None if another conductor has updated the totals since `before`.
    """
    key = {"b_server": server, "b_volume": volume}
    known: Any = next(iter(connection.execute(_KNOWN, key).mappings()), None)
    if known is not None and known["refreshed_at"] >= before:
        return None
    sums = {name: _accumulate(known, name, counters[name]) for name in COUNTERS}
    values = {"refreshed_at": now, **sums, **{f"guest_{name}": counters[name] for name in COUNTERS}}
    if known is None:
        connection.execute(_INSERT, {"instance_uuid": server, "volume_id": volume, **values})
    else:
        connection.execute(_UPDATE.values(values), key)
    return sums


def _accumulate(known: Any, name: str, counted: int) -> int:
    if known is None:
        return counted
    last = int(known[f"guest_{name}"])
    return int(known[name]) + (counted - last if counted >= last else counted)


def delete_before(connection: Connection, before: datetime) -> None:
    """Delete the totals of volumes that were last refreshed before `before`."""
    connection.execute(_DELETE_OLD, {"b_before": before})
