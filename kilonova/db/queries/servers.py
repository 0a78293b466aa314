"""Queries of the servers in a cell. Changes are compare-and-swap updates, and each increments `version`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from functools import cache
from typing import Any

import msgspec
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.errors import TryAgain
from kilonova.core.owners import NotOwned
from kilonova.core.server import Fault, Server, ServerExtra
from kilonova.core.states import CHANGING_CELL
from kilonova.db.cell_schema import instance_extra, instance_faults, instances, tags
from kilonova.db.queries.listing import server_addresses
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

I = instances.c  # noqa: E741  # the columns are named in nearly every line
FIELDS: tuple[str, ...] = Server.__struct_fields__
COLUMNS = tuple(instances.c[name] for name in FIELDS)

_BY_UUID = sa.select(*COLUMNS).where(sa.and_(I.uuid == sa.bindparam("b_uuid"), I.deleted == sa.false()))
_BY_UUID_DELETED = sa.select(*COLUMNS).where(I.uuid == sa.bindparam("b_uuid"))
_LOCK = sa.select(I.task_state, I.owner).where(I.uuid == sa.bindparam("b_uuid")).with_for_update()
_BY_UUID_LOCKED = _BY_UUID_DELETED.with_for_update()
_BY_UUIDS = sa.select(*COLUMNS).where(I.uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_ON_HOST = sa.select(*COLUMNS).where(sa.and_(I.host == sa.bindparam("b_host"), I.deleted == sa.false()))
_EXTRA = sa.select(instance_extra).where(instance_extra.c.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_WITH_EXTRA = _BY_UUID.add_columns(*(instance_extra.c[name] for name in ServerExtra.__struct_fields__)).outerjoin(
    instance_extra, instance_extra.c.instance_uuid == I.uuid
)
_INSERT = sa.insert(instances)
_INSERT_EXTRA = sa.insert(instance_extra)
_INSERT_TAG = sa.insert(tags)
_TAGS = (
    sa.select(tags.c.resource_id, tags.c.tag)
    .where(tags.c.resource_id.in_(sa.bindparam("b_uuids", expanding=True)))
    .order_by(tags.c.tag)
)
_FAULTS = (
    sa.select(instance_faults)
    .where(instance_faults.c.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))
    .order_by(instance_faults.c.id)
)
_INSERT_FAULT = sa.insert(instance_faults)


class ChangingCell(TryAgain):
    """An update of a server was rejected, because the server is being copied to another cell.

    The copy would not contain the update.
    """

    code, message = "changing_cell", "Instance {server} is moving to another cell; try again in a moment."


def from_row(row: Sequence[Any]) -> Server:
    """Convert a row selected with COLUMNS to a Server."""
    return Server(**dict(zip(FIELDS, row, strict=True)))


def read(connection: Connection, uuid: str, *, deleted: bool = False) -> Server | None:
    """Return a server by uuid, or None, on an open connection. deleted: also find deleted servers."""
    row = connection.execute(_BY_UUID_DELETED if deleted else _BY_UUID, {"b_uuid": uuid}).first()
    return None if row is None else from_row(row)


def get(database: Database, uuid: str, *, deleted: bool = False) -> Server | None:
    """Return a server by uuid, or None. deleted: also find deleted servers."""
    with database.read() as connection:
        return read(connection, uuid, deleted=deleted)


def lock(connection: Connection, uuid: str) -> None:
    """Lock a server until the transaction ends."""
    connection.execute(_LOCK, {"b_uuid": uuid})


def get_many(database: Database, uuids: Sequence[str]) -> list[Server]:
    """Return the servers with these uuids, including deleted ones, in no particular order."""
    with database.read() as connection:
        return [from_row(row) for row in connection.execute(_BY_UUIDS, {"b_uuids": list(uuids)})]


def list_on_host(database: Database, host: str) -> list[Server]:
    """Return the servers on a host, without deleted ones."""
    with database.read() as connection:
        return [from_row(row) for row in connection.execute(_ON_HOST, {"b_host": host})]


def insert(connection: Connection, server: Server, extra: ServerExtra, server_tags: Iterable[str] = ()) -> None:
    """Insert a server with its extra data and tags. Raises IntegrityError if the cell has it already."""
    row = {name: getattr(server, name) for name in FIELDS if name != "id"}
    connection.execute(_INSERT, row)
    connection.execute(
        _INSERT_EXTRA,
        {
            "instance_uuid": server.uuid,
            "user_data": extra.user_data,
            "personality": _encode(extra.personality),
            "trusted_certs": _encode(extra.trusted_certs),
            "keypairs": _encode(extra.keypairs),
            "numa_topology": extra.numa_topology,
            "pci_requests": extra.pci_requests,
        },
    )
    rows = [{"resource_id": server.uuid, "tag": tag} for tag in dict.fromkeys(server_tags)]
    if rows:
        connection.execute(_INSERT_TAG, rows)
    server_addresses.add(connection, server.uuid, server.network_info)


def is_duplicate(error: Exception) -> bool:
    """Return whether an error of `insert` means that the cell has the server already."""
    return isinstance(error, sa.exc.IntegrityError)


def _encode(value: Any) -> str | None:
    return msgspec.json.encode(value).decode() if value else None


@cache
def _build_update(
    columns: tuple[str, ...],
    tasks: tuple[str | None, ...] | None,
    states: tuple[str, ...] | None,
    not_tasks: tuple[str | None, ...],
    versioned: bool,
    hosted: bool,
) -> sa.Update:
    conditions: list[Any] = [I.uuid == sa.bindparam("b_uuid"), I.deleted == sa.false(), I.owner.is_(None)]
    if states is not None:
        conditions.append(I.vm_state.in_(states))
    if tasks is not None:
        named = [task for task in tasks if task is not None]
        options: list[Any] = [I.task_state.in_(named)] if named else []
        if None in tasks:
            options.append(I.task_state.is_(None))
        conditions.append(sa.or_(*options))
    if not_tasks:
        other = I.task_state.not_in([task for task in not_tasks if task])  # which is not true for NULL
        conditions.append(other if None in not_tasks else sa.or_(I.task_state.is_(None), other))
    if hosted:
        conditions.append(I.host == sa.bindparam("b_host"))
    if versioned:
        conditions.append(I.version == sa.bindparam("b_version"))
    values = {instances.c[name]: sa.bindparam(f"v_{name}", type_=instances.c[name].type) for name in columns}
    return (
        sa.update(instances)
        .where(sa.and_(*conditions))
        .values({**values, I.version: I.version + 1, I.updated_at: sa.bindparam("v_now")})
    )


def update(
    connection: Connection,
    uuid: str,
    values: dict[str, Any],
    *,
    tasks: tuple[str | None, ...] | None = None,
    states: tuple[str, ...] | None = None,
    not_tasks: tuple[str | None, ...] = (),
    version: int | None = None,
    host: str | None = None,
) -> bool:
    """Update columns of a server if it is in an expected state (compare-and-swap).

    Returns False if the server is in another state, deleted or missing. Raises ChangingCell while the server moves to
    another cell, and NotOwned.

    The conditions, each skipped if None: tasks, states: allowed values of task_state and vm_state.
    not_tasks: forbidden task states.
    version, host: the expected row version and host.
    """
    if tasks is None:
        not_tasks += (CHANGING_CELL,)
    statement = _build_update(tuple(sorted(values)), tasks, states, not_tasks, version is not None, host is not None)
    parameters = {f"v_{name}": value for name, value in values.items()}
    parameters |= {"b_uuid": uuid, "v_now": clock.utcnow()}
    if host is not None:
        parameters["b_host"] = host
    if version is not None:
        parameters["b_version"] = version
    before = read_before_change(connection, uuid)
    if connection.execute(statement, parameters).rowcount != 1:
        if tasks is None:
            _check_not_frozen(connection, uuid)
        return False
    if "task_state" in values and values["task_state"] is None:
        connection.announce(uuid)
    if "network_info" in values:
        server_addresses.remove(connection, uuid)
        server_addresses.add(connection, uuid, values["network_info"])
    report_change(connection, before)
    return True


def read_before_change(connection: Connection, uuid: str) -> Server | None:
    """Lock and return a server for `report_change`. Returns None, without a query, if no one listens to changes."""
    row = connection.on_change and connection.execute(_BY_UUID_LOCKED, {"b_uuid": uuid}).first()
    return from_row(row) if row else None


def report_change(connection: Connection, before: Server | None) -> None:
    """Pass a server's former and present row to the connection's listener. before: from `read_before_change`."""
    if before is not None and connection.on_change is not None:
        connection.on_change(connection, before, read(connection, before.uuid, deleted=True))


def get_extras(database: Database, uuids: Sequence[str]) -> dict[str, ServerExtra]:
    """Return the extra data of servers by uuid."""
    with database.read() as connection:
        rows = connection.execute(_EXTRA, {"b_uuids": list(uuids)})
        return {row.instance_uuid: _to_extra(row) for row in rows}


def get_with_extra(database: Database, uuid: str) -> tuple[Server | None, ServerExtra]:
    """Return what `get` does, and the server's extra data."""
    with database.read() as connection:
        row = connection.execute(_WITH_EXTRA, {"b_uuid": uuid}).first()
    return (None, ServerExtra()) if row is None else (from_row(row[: len(FIELDS)]), _to_extra(row))


def _to_extra(row: Any) -> ServerExtra:
    return ServerExtra(
        user_data=row.user_data,
        personality=msgspec.json.decode(row.personality) if row.personality else [],
        trusted_certs=msgspec.json.decode(row.trusted_certs) if row.trusted_certs else None,
        keypairs=msgspec.json.decode(row.keypairs) if row.keypairs else [],
        numa_topology=row.numa_topology,
        pci_requests=row.pci_requests,
    )


_SET_TOPOLOGY = (
    sa.update(instance_extra)
    .where(instance_extra.c.instance_uuid == sa.bindparam("b_uuid"))
    .values(numa_topology=sa.bindparam("v_topology"), updated_at=sa.bindparam("v_now"))
)


def set_topology(connection: Connection, uuid: str, topology: str | None) -> None:
    """Set the NUMA topology of a server, that is, the host's NUMA cells and CPUs that it uses; None clears it."""
    connection.execute(_SET_TOPOLOGY, {"b_uuid": uuid, "v_topology": topology, "v_now": clock.utcnow()})


_CHANGE_EXTRA = {
    name: sa.update(instance_extra)
    .where(instance_extra.c.instance_uuid == sa.bindparam("b_uuid"))
    .values({name: sa.bindparam("b_value"), "updated_at": sa.bindparam("b_now")})
    for name in ("user_data", "personality", "trusted_certs", "keypairs", "pci_requests")
}


def update_extra(connection: Connection, uuid: str, values: Mapping[str, Any]) -> None:
    """Update a server's row in `instance_extra`. values: new values by field name of `ServerExtra`."""
    for name, value in values.items():
        text = value if name in ("user_data", "pci_requests") else _encode(value)
        connection.execute(_CHANGE_EXTRA[name], {"b_uuid": uuid, "b_value": text, "b_now": clock.utcnow()})


def get_tags(database: Database, uuids: Sequence[str]) -> dict[str, list[str]]:
    """Return the sorted tags of servers by uuid."""
    by_server: dict[str, list[str]] = {}
    with database.read() as connection:
        for uuid, tag in connection.execute(_TAGS, {"b_uuids": list(uuids)}):
            by_server.setdefault(uuid, []).append(tag)
    return by_server


def get_faults(database: Database, uuids: Sequence[str]) -> dict[str, Fault]:
    """Return the latest fault of each server by uuid."""
    with database.read() as connection:
        rows = connection.execute(_FAULTS, {"b_uuids": list(uuids)})
        return {row.instance_uuid: Fault(row.code, row.message, row.details, row.host, row.created_at) for row in rows}


def add_fault(connection: Connection, uuid: str, code: int, message: str, details: str, host: str | None) -> None:
    """Insert a fault of a server. The message is truncated to 255 characters."""
    row = {
        "instance_uuid": uuid,
        "code": code,
        "message": message[:255],
        "details": details,
        "host": host,
        "created_at": clock.utcnow(),
    }
    connection.execute(_INSERT_FAULT, row)


_DELETE = (
    sa.update(instances)
    .where(sa.and_(I.uuid == sa.bindparam("b_uuid"), I.deleted == sa.false()))
    .values(
        deleted=True,
        vm_state="deleted",
        task_state=None,
        power_state=0,
        deleted_at=sa.bindparam("v_now"),
        terminated_at=sa.bindparam("v_now"),
        updated_at=sa.bindparam("v_now"),
        version=I.version + 1,
    )
)


def mark_deleted(connection: Connection, uuid: str, now: datetime) -> bool:
    """Mark a server as deleted, as the last step of a delete. Returns False if it was already deleted."""
    if connection.execute(_DELETE, {"b_uuid": uuid, "v_now": now}).rowcount != 1:
        return False
    connection.announce(uuid)
    server_addresses.remove(connection, uuid)
    return True


_HOSTS = sa.select(I.uuid, I.host).where(
    sa.and_(I.uuid.in_(sa.bindparam("b_uuids", expanding=True)), I.deleted == sa.false())
)


def get_hosts(database: Database, uuids: Sequence[str]) -> dict[str, str | None]:
    """Return the hosts of servers by uuid; None for servers without a host. Deleted servers are left out."""
    with database.read() as connection:
        return {row[0]: row[1] for row in connection.execute(_HOSTS, {"b_uuids": list(uuids)})}


def _check_not_frozen(connection: Connection, uuid: str) -> None:
    row = connection.execute(_LOCK, {"b_uuid": uuid}).first()
    if row is not None and row.task_state == CHANGING_CELL:
        raise ChangingCell(server=uuid)
    if row is not None and row.owner:
        raise NotOwned(subject=f"Instance {uuid}")


def read_tags_for_update(connection: Connection, uuid: str) -> list[str]:
    """Lock a server until the transaction ends, and read its tags. Raises ChangingCell."""
    _check_not_frozen(connection, uuid)
    return read_tags(connection, uuid)


def read_tags(connection: Connection, uuid: str) -> list[str]:
    """Return a server's sorted tags."""
    return [row.tag for row in connection.execute(_TAGS, {"b_uuids": [uuid]})]


_DROP_TAGS = sa.delete(tags).where(tags.c.resource_id == sa.bindparam("b_uuid"))


def replace_tags(connection: Connection, uuid: str, names: Iterable[str]) -> None:
    """Replace a server's tags."""
    connection.execute(_DROP_TAGS, {"b_uuid": uuid})
    rows = [{"resource_id": uuid, "tag": tag} for tag in dict.fromkeys(names)]
    if rows:
        connection.execute(_INSERT_TAG, rows)
