"""Queries of instance mappings, build requests and request specs in the API database.

A server has a build request until it has a cell. The build request also resolves the race between a user's delete
request and the conductor: only the one that deletes the row may proceed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import msgspec
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec, RequestSpec
from kilonova.core.server import BlockDevice, Server, ServerExtra, boots_from_volume
from kilonova.db.api_schema import build_requests, instance_mappings, request_specs
from kilonova.db.queries import quota_usage
from kilonova.db.queries.quota_usage import Usage
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_M, _B, _S = instance_mappings.c, build_requests.c, request_specs.c

_INSERT_MAPPING = sa.insert(instance_mappings)
_INSERT_REQUEST = sa.insert(build_requests)
_INSERT_SPEC = sa.insert(request_specs)
_MAPPING = sa.select(instance_mappings).where(_M.instance_uuid == sa.bindparam("b_uuid"))
_MAPPINGS = sa.select(instance_mappings).where(_M.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_OF_CELL = (
    sa.select(instance_mappings)
    .where(_M.cell_uuid == sa.bindparam("b_cell"), _M.queued_for_delete.is_(False))
    .order_by(_M.created_at.desc(), _M.id.desc())
    .limit(sa.bindparam("b_limit", type_=sa.Integer))
)
_OF_CELL_AND_PROJECT = _OF_CELL.where(_M.project_id == sa.bindparam("b_project"))
_NOT_DELETED = sa.select(_M.instance_uuid).where(
    _M.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)), _M.queued_for_delete.is_(False)
)
_REQUEST = sa.select(build_requests).where(_B.instance_uuid == sa.bindparam("b_uuid"))
_REQUESTS = sa.select(build_requests).where(_B.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_WITH_SPECS = _REQUESTS.add_columns(_S.spec).join(request_specs, _S.instance_uuid == _B.instance_uuid)
_PENDING = sa.select(build_requests).order_by(_B.id.desc())
_PENDING_OF = _PENDING.where(_B.project_id == sa.bindparam("b_project"))
_SPECS = sa.select(_S.instance_uuid, _S.spec).where(_S.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_DROP_REQUEST = sa.delete(build_requests).where(_B.instance_uuid == sa.bindparam("b_uuid"))
_CHANGE_CELL = (
    sa.update(instance_mappings)
    .where(_M.instance_uuid == sa.bindparam("b_uuid"))
    .values(cell_uuid=sa.bindparam("b_cell"), updated_at=sa.bindparam("b_now"))
)
_SET_CELL = _CHANGE_CELL.where(_M.cell_uuid.is_(None))
_QUEUED: sa.BindParameter[bool] = sa.bindparam("b_queued", type_=sa.Boolean)
_QUEUE_DELETE = (
    sa.update(instance_mappings)
    .where(_M.instance_uuid == sa.bindparam("b_uuid"), _M.queued_for_delete != _QUEUED)
    .values(queued_for_delete=_QUEUED, updated_at=sa.bindparam("b_now"))
)
_SET_SIZE = (
    sa.update(instance_mappings)
    .where(_M.instance_uuid == sa.bindparam("b_uuid"))
    .values(vcpus=sa.bindparam("b_vcpus"), memory_mb=sa.bindparam("b_memory"), updated_at=sa.bindparam("b_now"))
)
_MAPPING_LOCKED = _MAPPING.with_for_update()
_DROP_MAPPING = sa.delete(instance_mappings).where(_M.instance_uuid == sa.bindparam("b_uuid"))
_DROP_SPEC = sa.delete(request_specs).where(_S.instance_uuid == sa.bindparam("b_uuid"))
_SET_SPEC = (
    sa.update(request_specs)
    .where(_S.instance_uuid == sa.bindparam("b_uuid"))
    .values(spec=sa.bindparam("b_spec"), updated_at=sa.bindparam("b_now"))
)


class Mapping(NamedTuple):
    """An instance mapping: a server's cell, owner and size. cell_uuid is None until it is scheduled."""

    uuid: str
    cell_uuid: str | None
    project_id: str
    user_id: str
    queued_for_delete: bool
    vcpus: int
    memory_mb: int
    created_at: datetime
    updated_at: datetime | None = None


class BuildRequest(msgspec.Struct, frozen=True):
    """A server that is not scheduled to a cell yet, with all data needed to create its rows in a cell."""

    server: Server
    extra: ServerExtra
    devices: list[BlockDevice]
    tags: list[str]


class _StoredServer(msgspec.Struct, frozen=True):
    server: Server
    extra: ServerExtra


def insert(connection: Connection, requests: Sequence[BuildRequest], spec: RequestSpec) -> None:
    """Insert mapping, request spec and build request of each server, in the transaction that checks the quota.

    All servers belong to one user.
    """
    now = clock.utcnow()
    encoded = msgspec.json.encode(spec).decode()
    servers = [request.server for request in requests]
    _insert_mappings(connection, servers, None)
    connection.execute(
        _INSERT_SPEC, [{"instance_uuid": server.uuid, "spec": encoded, "created_at": now} for server in servers]
    )
    connection.execute(
        _INSERT_REQUEST,
        [
            {
                "instance_uuid": request.server.uuid,
                "project_id": request.server.project_id,
                "instance": msgspec.json.encode(_StoredServer(request.server, request.extra)).decode(),
                "block_device_mappings": msgspec.json.encode(request.devices).decode(),
                "tags": msgspec.json.encode(request.tags).decode(),
                "created_at": now,
            }
            for request in requests
        ],
    )


def _insert_mappings(connection: Connection, servers: Sequence[Server], cell: str | None) -> None:
    """Insert the mappings of servers of one user, and count them for quotas."""
    now, owner = clock.utcnow(), servers[0]
    size = Usage(len(servers), sum(server.vcpus for server in servers), sum(server.memory_mb for server in servers))
    quota_usage.add(connection, owner.project_id, owner.user_id, size)
    connection.execute(
        _INSERT_MAPPING,
        [
            {
                "instance_uuid": server.uuid,
                "cell_uuid": cell,
                "project_id": server.project_id,
                "user_id": server.user_id,
                "queued_for_delete": False,
                "vcpus": server.vcpus,
                "memory_mb": server.memory_mb,
                "created_at": now,
            }
            for server in servers
        ],
    )


def restore_mapping(connection: Connection, server: Server, devices: Iterable[BlockDevice], cell: str) -> None:
    """Recreate a server's lost instance mapping, with a request spec derived from the server and its devices."""
    now = clock.utcnow()
    spec = RequestSpec(
        project_id=server.project_id,
        user_id=server.user_id,
        flavor=msgspec.convert(server.flavor, FlavorSpec),
        image=ImageSpec(id=server.image_ref or None, properties=server.image_properties),
        is_bfv=boots_from_volume(devices),
    )
    _insert_mappings(connection, [server], cell)
    connection.execute(_DROP_SPEC, {"b_uuid": server.uuid})
    connection.execute(
        _INSERT_SPEC,
        {
            "instance_uuid": server.uuid,
            "spec": msgspec.json.encode(spec).decode(),
            "created_at": now,
        },
    )


def get_mapping(database: Database, uuid: str) -> Mapping | None:
    """Return the mapping of a server, or None."""
    with database.read() as connection:
        row = connection.execute(_MAPPING, {"b_uuid": uuid}).first()
    return None if row is None else _to_mapping(row)


def get_mappings(connection: Connection, uuids: Sequence[str]) -> dict[str, Mapping]:
    """Return the mappings of servers by uuid."""
    return {row.instance_uuid: _to_mapping(row) for row in connection.execute(_MAPPINGS, {"b_uuids": list(uuids)})}


def list_cell_mappings(database: Database, cell: str, project_id: str | None, limit: int) -> list[Mapping]:
    """Return up to `limit` instance mappings of a cell's non-deleted servers, newest first.

    project_id: None for all projects.
    """
    values = {"b_cell": cell, "b_limit": limit}
    with database.read() as connection:
        if project_id is None:
            return [_to_mapping(row) for row in connection.execute(_OF_CELL, values)]
        rows = connection.execute(_OF_CELL_AND_PROJECT, values | {"b_project": project_id})
        return [_to_mapping(row) for row in rows]


def find_deleted(database: Database, uuids: Sequence[str]) -> list[str]:
    """Return the subset of `uuids` whose server does not exist or is queued for deletion."""
    with database.read() as connection:
        existing = {uuid for (uuid,) in connection.execute(_NOT_DELETED, {"b_uuids": list(uuids)})}
    return [uuid for uuid in uuids if uuid not in existing]


def _to_mapping(row: Any) -> Mapping:
    owner, size = (row.project_id, row.user_id), (row.vcpus, row.memory_mb)
    return Mapping(
        row.instance_uuid, row.cell_uuid, *owner, bool(row.queued_for_delete), *size, row.created_at, row.updated_at
    )


def get(database: Database, uuid: str) -> BuildRequest | None:
    """Return the build request of a server, or None."""
    with database.read() as connection:
        row = connection.execute(_REQUEST, {"b_uuid": uuid}).first()
    return None if row is None else _to_build_request(row)


def get_many(database: Database, uuids: Sequence[str]) -> dict[str, BuildRequest]:
    """Return the build requests of servers by uuid."""
    with database.read() as connection:
        return {
            row.instance_uuid: _to_build_request(row) for row in connection.execute(_REQUESTS, {"b_uuids": list(uuids)})
        }


def get_with_specs(database: Database, uuids: Sequence[str]) -> tuple[dict[str, BuildRequest], dict[str, RequestSpec]]:
    """Return the build requests of servers by uuid, and the request specs of the same servers."""
    with database.read() as connection:
        rows = connection.execute(_WITH_SPECS, {"b_uuids": list(uuids)}).all()
    decoded = {text: msgspec.json.decode(text, type=RequestSpec) for text in {row.spec for row in rows}}
    requests = {row.instance_uuid: _to_build_request(row) for row in rows}
    return requests, {row.instance_uuid: decoded[row.spec] for row in rows}


def list_pending(database: Database, project_id: str | None) -> list[BuildRequest]:
    """Return all build requests, or those of a project, newest first."""
    with database.read() as connection:
        if project_id is None:
            return [_to_build_request(row) for row in connection.execute(_PENDING)]
        return [_to_build_request(row) for row in connection.execute(_PENDING_OF, {"b_project": project_id})]


def _to_build_request(row: Any) -> BuildRequest:
    stored = msgspec.json.decode(row.instance, type=_StoredServer)
    devices = msgspec.json.decode(row.block_device_mappings, type=list[BlockDevice])
    return BuildRequest(stored.server, stored.extra, devices, msgspec.json.decode(row.tags, type=list[str]))


def delete_request(connection: Connection, uuid: str) -> bool:
    """Delete a build request. Returns False if it is already deleted; the caller must then not proceed."""
    return connection.execute(_DROP_REQUEST, {"b_uuid": uuid}).rowcount == 1


def set_cell(connection: Connection, uuid: str, cell: str) -> bool:
    """Set the cell of a server; False if it has one already or its mapping does not exist."""
    return connection.execute(_SET_CELL, {"b_uuid": uuid, "b_cell": cell, "b_now": clock.utcnow()}).rowcount == 1


def change_cell(connection: Connection, expected: Mapping, cell: str) -> bool:
    """Point a server's instance mapping to another cell. Returns False if the mapping differs from `expected`."""
    row = connection.execute(_MAPPING_LOCKED, {"b_uuid": expected.uuid}).first()
    if row is None or _to_mapping(row) != expected:
        return False
    connection.execute(_CHANGE_CELL, {"b_uuid": expected.uuid, "b_cell": cell, "b_now": clock.utcnow()})
    return True


def queue_delete(connection: Connection, uuid: str, *, queued: bool = True) -> None:
    """Set or clear a server's `queued_for_delete` flag, and adjust quota usage: queued servers do not count."""
    values = {"b_uuid": uuid, "b_queued": queued, "b_now": clock.utcnow()}
    if connection.execute(_QUEUE_DELETE, values).rowcount == 0:
        return  # the flag already has this value, so the usage is right
    row = _to_mapping(connection.execute(_MAPPING, {"b_uuid": uuid}).one())
    size = Usage(-1, -row.vcpus, -row.memory_mb) if queued else Usage(1, row.vcpus, row.memory_mb)
    quota_usage.add(connection, row.project_id, row.user_id, size)


def lock_mapping(connection: Connection, uuid: str) -> None:
    """Lock the mapping of a server until the transaction ends."""
    connection.execute(_MAPPING_LOCKED, {"b_uuid": uuid})


def set_size(connection: Connection, uuid: str, vcpus: int, memory_mb: int) -> None:
    """Change the vCPUs and memory (MiB) that a server counts against quota. Does nothing if it has no mapping."""
    locked_row = connection.execute(_MAPPING_LOCKED, {"b_uuid": uuid}).first()
    if locked_row is None:
        return
    row = _to_mapping(locked_row)
    values = {"b_uuid": uuid, "b_vcpus": vcpus, "b_memory": memory_mb, "b_now": clock.utcnow()}
    connection.execute(_SET_SIZE, values)
    if not row.queued_for_delete:
        delta = Usage(0, vcpus - row.vcpus, memory_mb - row.memory_mb)
        quota_usage.add(connection, row.project_id, row.user_id, delta)


def delete_unscheduled(connection: Connection, uuid: str) -> None:
    """Delete the mapping and request spec of a server that never got a cell."""
    queue_delete(connection, uuid)
    connection.execute(_DROP_MAPPING, {"b_uuid": uuid})
    connection.execute(_DROP_SPEC, {"b_uuid": uuid})
    connection.announce(uuid)


def get_specs(database: Database, uuids: Sequence[str]) -> dict[str, RequestSpec]:
    """Return the request specs of servers by uuid."""
    with database.read() as connection:
        return {
            uuid: msgspec.json.decode(text, type=RequestSpec)
            for uuid, text in connection.execute(_SPECS, {"b_uuids": list(uuids)})
        }


def set_spec(connection: Connection, uuid: str, spec: RequestSpec) -> None:
    """Update a server's request spec."""
    values = {"b_uuid": uuid, "b_spec": msgspec.json.encode(spec).decode(), "b_now": clock.utcnow()}
    connection.execute(_SET_SPEC, values)


def update_spec(connection: Connection, uuid: str, **fields: Any) -> None:
    """Update fields of a server's request spec, if it has one."""
    row = connection.execute(_SPECS, {"b_uuids": [uuid]}).first()
    if row is not None:
        spec = msgspec.json.decode(row.spec, type=RequestSpec)
        set_spec(connection, uuid, msgspec.structs.replace(spec, **fields))


_REPLACE = (
    sa.update(build_requests)
    .where(_B.instance_uuid == sa.bindparam("b_uuid"))
    .values(instance=sa.bindparam("b_instance"), tags=sa.bindparam("b_tags"), updated_at=sa.bindparam("b_now"))
)


def replace(connection: Connection, request: BuildRequest) -> bool:
    """Update a build request; False if it does not exist."""
    values = {
        "b_uuid": request.server.uuid,
        "b_instance": msgspec.json.encode(_StoredServer(request.server, request.extra)).decode(),
        "b_tags": msgspec.json.encode(request.tags).decode(),
        "b_now": clock.utcnow(),
    }
    return connection.execute(_REPLACE, values).rowcount == 1
