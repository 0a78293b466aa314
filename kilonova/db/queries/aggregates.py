"""Queries of host aggregates. The metadata key `availability_zone` defines the availability zone of the hosts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.api_schema import aggregate_hosts, aggregate_metadata, aggregates, host_mappings
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

ZONE: Final = "availability_zone"

_A, _H, _M = aggregates.c, aggregate_hosts.c, aggregate_metadata.c

_ALL = sa.select(aggregates).order_by(_A.id)
_ONE = sa.select(aggregates).where(_A.id == sa.bindparam("b_id"))
_HOSTS = sa.select(_H.aggregate_id, _H.host).order_by(_H.id)
_METADATA = sa.select(_M.aggregate_id, _M.key, _M.value).order_by(_M.id)
_HOSTS_OF = _HOSTS.where(_H.aggregate_id == sa.bindparam("b_id"))
_METADATA_OF = _METADATA.where(_M.aggregate_id == sa.bindparam("b_id"))
_WITH_HOST = sa.select(_H.aggregate_id).where(_H.host == sa.bindparam("b_host")).order_by(_H.aggregate_id)
_ZONES = (
    sa.select(_H.host, _H.aggregate_id, _M.value)
    .join(aggregate_metadata, _M.aggregate_id == _H.aggregate_id)
    .where(_M.key == ZONE, _H.host.in_(sa.bindparam("b_hosts", expanding=True)))
)
_INSERT = sa.insert(aggregates)
_RENAME = (
    sa.update(aggregates)
    .where(_A.id == sa.bindparam("b_id"))
    .values(name=sa.bindparam("b_name"), updated_at=sa.bindparam("b_now"))
)
_DELETE = sa.delete(aggregates).where(
    _A.id == sa.bindparam("b_id"), sa.not_(sa.exists().where(_H.aggregate_id == _A.id))
)
_ADD_HOST = sa.insert(aggregate_hosts)
_DROP_HOST = sa.delete(aggregate_hosts).where(
    _H.aggregate_id == sa.bindparam("b_id"), _H.host == sa.bindparam("b_host")
)
_ADD_KEY = sa.insert(aggregate_metadata)
_SET_KEY = (
    sa.update(aggregate_metadata)
    .where(_M.aggregate_id == sa.bindparam("b_id"), _M.key == sa.bindparam("b_key"))
    .values(value=sa.bindparam("b_value"), updated_at=sa.bindparam("b_now"))
)
_DROP_KEY = sa.delete(aggregate_metadata).where(
    _M.aggregate_id == sa.bindparam("b_id"), _M.key == sa.bindparam("b_key")
)
_LOCK = _ONE.with_for_update()  # SQLite omits the clause; it has locked the whole file already
_LOCK_HOSTS = (
    sa.select(host_mappings.c.id)
    .where(host_mappings.c.host.in_(sa.bindparam("b_hosts", expanding=True)))
    .order_by(host_mappings.c.id)
    .with_for_update()
)


@dataclass(frozen=True, slots=True)
class Aggregate:
    """A host aggregate, with its hosts in the order in which they were added."""

    id: int
    uuid: str
    name: str
    hosts: tuple[str, ...]
    metadata: Mapping[str, str]
    created_at: datetime
    updated_at: datetime | None

    @property
    def zone(self) -> str | None:
        """The availability zone that the aggregate defines, or None."""
        return self.metadata.get(ZONE)


def list_all(database: Database) -> list[Aggregate]:
    """Return all aggregates, oldest first."""
    with database.read() as connection:
        rows = connection.execute(_ALL).all()
        hosts = _group_by_aggregate(connection.execute(_HOSTS))
        metadata = _group_by_aggregate(connection.execute(_METADATA))
    return [_from_row(row, hosts.get(row.id, []), metadata.get(row.id, [])) for row in rows]


def read(connection: Connection, aggregate_id: int) -> Aggregate | None:
    """Read one aggregate by id; None if it does not exist."""
    return _read(connection, aggregate_id, _ONE)


def _read(connection: Connection, aggregate_id: int, statement: sa.Select[Any]) -> Aggregate | None:
    row = connection.execute(statement, {"b_id": aggregate_id}).first()
    if row is None:
        return None
    hosts = _group_by_aggregate(connection.execute(_HOSTS_OF, {"b_id": aggregate_id}))
    metadata = _group_by_aggregate(connection.execute(_METADATA_OF, {"b_id": aggregate_id}))
    return _from_row(row, hosts.get(aggregate_id, []), metadata.get(aggregate_id, []))


def get(database: Database, aggregate_id: int) -> Aggregate | None:
    """Return an aggregate by id, or None if it does not exist."""
    with database.read() as connection:
        return read(connection, aggregate_id)


def list_ids_for_host(database: Database, host: str) -> list[int]:
    """Return the ids of the aggregates that contain a host."""
    with database.read() as connection:
        return list(connection.execute(_WITH_HOST, {"b_host": host}).scalars())


def get_zones_from_other_aggregates(connection: Connection, hosts: Sequence[str], aggregate_id: int) -> dict[str, str]:
    """Return the availability zone of each of these hosts, ignoring the aggregate `aggregate_id`."""
    rows = connection.execute(_ZONES, {"b_hosts": list(hosts)})
    return {row.host: row.value for row in rows if row.aggregate_id != aggregate_id}


def _group_by_aggregate(rows: Any) -> dict[int, list[Any]]:
    grouped: dict[int, list[Any]] = {}
    for aggregate_id, *rest in rows:
        grouped.setdefault(aggregate_id, []).append(rest[0] if len(rest) == 1 else tuple(rest))
    return grouped


def _from_row(row: Any, hosts: Sequence[str], metadata: Sequence[tuple[str, str]]) -> Aggregate:
    return Aggregate(row.id, row.uuid, row.name, tuple(hosts), dict(metadata), row.created_at, row.updated_at)


# -- changes


def read_for_update(connection: Connection, aggregate_id: int) -> Aggregate | None:
    """Lock an aggregate until the transaction ends, and read it; None if it does not exist."""
    return _read(connection, aggregate_id, _LOCK)


def lock_hosts(connection: Connection, hosts: Sequence[str]) -> None:
    """Lock hosts until the transaction ends, to serialize changes of their availability zones."""
    connection.execute(_LOCK_HOSTS, {"b_hosts": list(hosts)}).all()


def insert(connection: Connection, uuid: str, name: str) -> int:
    """Insert an aggregate without hosts. Returns its id. Raises IntegrityError if the name exists."""
    key = connection.execute(_INSERT, {"uuid": uuid, "name": name, "created_at": clock.utcnow()}).inserted_primary_key
    assert key is not None
    return int(key[0])


def rename(connection: Connection, aggregate_id: int, name: str) -> None:
    """Rename an aggregate. Raises IntegrityError if the name exists."""
    connection.execute(_RENAME, {"b_id": aggregate_id, "b_name": name, "b_now": clock.utcnow()})


def delete(connection: Connection, aggregate_id: int) -> bool:
    """Delete an empty aggregate. Returns False if it has hosts or does not exist."""
    return connection.execute(_DELETE, {"b_id": aggregate_id}).rowcount == 1


def add_host(connection: Connection, aggregate_id: int, host: str) -> None:
    """Add a host to an aggregate. Raises IntegrityError if the aggregate already contains it."""
    connection.execute(_ADD_HOST, {"aggregate_id": aggregate_id, "host": host, "created_at": clock.utcnow()})


def remove_host(connection: Connection, aggregate_id: int, host: str) -> bool:
    """Remove a host from an aggregate. Returns False if it was not a member."""
    return connection.execute(_DROP_HOST, {"b_id": aggregate_id, "b_host": host}).rowcount == 1


def set_metadata(connection: Connection, aggregate_id: int, changes: Mapping[str, str | None]) -> None:
    """Set or add metadata keys; the value None removes a key."""
    now = clock.utcnow()
    for key, value in sorted(changes.items()):
        if value is None:
            connection.execute(_DROP_KEY, {"b_id": aggregate_id, "b_key": key})
            continue
        values = {"b_id": aggregate_id, "b_key": key, "b_value": value, "b_now": now}
        if connection.execute(_SET_KEY, values).rowcount == 0:
            connection.execute(_ADD_KEY, {"aggregate_id": aggregate_id, "key": key, "value": value, "created_at": now})
