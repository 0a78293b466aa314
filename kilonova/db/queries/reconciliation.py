"""Read-only queries for the reconcilers: servers, workflows and build requests that may be stuck or orphaned.

A server is idle here if it has no task_state and no unfinished workflow, its guest is not set aside, and Kilonova
owns it. The reconcilers decide on repairs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.core import json
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.db.queries.workflows.journal_statements import HELD, LIVE
from kilonova.sql.connection import Connection

_CHUNK = 500
_I, _W = cell_schema.instances.c, cell_schema.workflows.c
_HAS_WORKFLOW = sa.exists().where(_W.subject == _I.uuid, _W.state.in_((*LIVE, HELD)))
_G = cell_schema.set_aside_guests.c
_IS_SET_ASIDE = sa.exists().where(_G.guest_uuid == _I.uuid, sa.or_(_G.host == _I.host, _I.deleted == sa.true()))
_IS_OURS = _I.owner.is_(None)
_IS_ATTENDED = sa.or_(_HAS_WORKFLOW, _IS_SET_ASIDE, ~_IS_OURS)
_SERVER_STATES = sa.select(
    _I.uuid, _I.host, _I.deleted, _I.vm_state, _IS_ATTENDED.label("attended"), _I.deleted_at
).where(_I.uuid.in_(sa.bindparam("b_uuids", expanding=True)))
# An expression in place of the column, so that SQLite does not begin with all servers that have no task_state.
_IDLE = (
    _I.deleted == sa.false(),
    sa.func.coalesce(_I.task_state, "") == "",
    sa.not_(_HAS_WORKFLOW),
    sa.not_(_IS_SET_ASIDE),
    _IS_OURS,
)
_IDLE_COLUMNS = (
    _I.id,
    _I.uuid,
    _I.host,
    _I.vm_state,
    _I.power_state,
    _I.version,
    _I.compute_id,
    _I.vcpus,
    _I.memory_mb,
)
_ON_HOSTS = sa.select(*_IDLE_COLUMNS).where(_I.host.in_(sa.bindparam("b_hosts", expanding=True)), *_IDLE)
_INTERFACES_ON_HOSTS = _ON_HOSTS.with_only_columns(_I.uuid, _I.host, _I.network_info)
_CREATED, _ID = sa.bindparam("b_created", type_=_I.created_at.type), sa.bindparam("b_id", type_=sa.Integer)
_IDLE_PAGE = (  # follows a partial index; ordering by id would read all deleted servers too
    sa.select(_I.id, _I.uuid, _I.vcpus, _I.memory_mb, _I.created_at, _I.vm_state)
    .where(_I.created_at >= _CREATED, sa.or_(_I.created_at > _CREATED, _I.id > _ID), *_IDLE)
    .order_by(_I.created_at, _I.id)
    .limit(_CHUNK)
)
_D = cell_schema.block_device_mapping.c
_IS_FAILED = _I.vm_state == "error"
_VOLUMES = (
    sa.select(_D.id, _D.uuid, _D.instance_uuid, _D.volume_id, _D.attachment_id, _IS_FAILED)
    .join(cell_schema.instances, _I.uuid == _D.instance_uuid)
    .where(_D.id > sa.bindparam("b_after"), _D.volume_id.is_not(None), sa.or_(~_IS_FAILED, _I.host.is_not(None)))
    .where(*_IDLE)
    .order_by(_D.id)
    .limit(_CHUNK)
)
_ATTACHMENTS = sa.select(_D.instance_uuid, _D.attachment_id).where(
    _D.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)), _D.attachment_id.is_not(None)
)
_UNFINISHED = sa.union_all(
    sa.select(_I.id).where(_I.deleted == sa.false(), _I.task_state.is_not(None)),
    sa.select(_I.id).where(_I.deleted == sa.false(), _I.vm_state == "building"),
)
_STUCK = (
    sa.select(_I.uuid)
    .where(
        _I.id.in_(_UNFINISHED),
        sa.func.coalesce(_I.updated_at, _I.created_at) < sa.bindparam("b_before"),
        sa.not_(_HAS_WORKFLOW),
        _IS_OURS,
    )
    .limit(_CHUNK)
)
_RECLAIMABLE = (
    sa.select(_I.uuid)
    .where(_I.vm_state == "soft-delete", _I.deleted_at < sa.bindparam("b_before"), *_IDLE)
    .order_by(_I.created_at)
    .limit(_CHUNK)
)
_SHELVED = sa.select(_I.uuid).where(_I.vm_state == "shelved", *_IDLE).order_by(_I.updated_at).limit(_CHUNK)
_MAY_HAVE_IMAGE = sa.select(_I.uuid, _I.version).where(_I.vm_state.in_(("shelved", "shelved_offloaded")), *_IDLE)
_SOFT_REBOOT = ("rebooting", "reboot_pending", "reboot_started")
_LATE = sa.select(_I.uuid).where(_I.deleted == sa.false(), _IS_OURS).limit(_CHUNK)
_BUILDING = _LATE.where(_I.vm_state == "building", _I.created_at < sa.bindparam("b_before"))
_REBOOTING = _LATE.where(_I.task_state.in_(_SOFT_REBOOT), _I.updated_at < sa.bindparam("b_before"))
_RESCUED = _LATE.where(_I.vm_state == "rescued", _I.task_state.is_(None), _I.launched_at < sa.bindparam("b_before"))
_HELD = (
    sa.select(_W.id, _W.subject)
    .where(_W.state == HELD, _W.wake_at.is_(None), _W.created_at < sa.bindparam("b_before"))
    .limit(_CHUNK)
)
_M = cell_schema.migrations.c
_MOVES = sa.select(_M.uuid).where(_M.uuid.in_(sa.bindparam("b_uuids", expanding=True)), _M.status.in_(UNDER_WAY))
_MOVING = sa.select(_M.instance_uuid).where(
    _M.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)), _M.status.in_(UNDER_WAY)
)
_N, _S = cell_schema.compute_nodes.c, cell_schema.services.c
_NODES = (
    sa.select(_N.id, _N.uuid, _N.host)
    .where(_N.id > sa.bindparam("b_after"), ~sa.exists().where(_S.host == _N.host, _S.owner.is_not(None)))
    .order_by(_N.id)
    .limit(_CHUNK)
)
_AGENTS = sa.select(cell_schema.agents.c.id, cell_schema.agents.c.epoch, cell_schema.agents.c.last_seen_up)
_HOSTS = sa.select(_S.host).where(_S.agent == sa.bindparam("b_agent"), _S.deleted == sa.false()).order_by(_S.host)
_R, _A = api_schema.build_requests.c, api_schema.workflows.c
_OLD_REQUESTS = sa.select(_R.instance_uuid).where(_R.created_at < sa.bindparam("b_before")).limit(_CHUNK)
_MAPPED = api_schema.instance_mappings.c
_MAPPINGS = (
    sa.select(_MAPPED.id, _MAPPED.instance_uuid, _MAPPED.cell_uuid)
    .where(_MAPPED.id > sa.bindparam("b_after"), _MAPPED.cell_uuid.is_not(None))
    .where(_MAPPED.queued_for_delete == sa.false())
    .order_by(_MAPPED.id)
    .limit(_CHUNK)
)
_PENDING = sa.select(_R.instance_uuid).where(_R.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_BOOTS = sa.select(_A.params).where(_A.name == "boot", _A.state.in_((*LIVE, HELD)))


class ServerStateRow(NamedTuple):
    """The state of a server in its cell. attended: it has an unfinished workflow, is set aside, or is Nova's."""

    uuid: str
    host: str | None
    deleted: bool
    vm_state: str
    attended: bool
    deleted_at: datetime | None = None


class ServerUsageRow(NamedTuple):
    """An idle server with the resources that count against quotas. memory_mb: in MiB."""

    id: int
    uuid: str
    vcpus: int
    memory_mb: int
    created_at: datetime
    vm_state: str


class Node(NamedTuple):
    """A compute node. uuid is also that of its resource provider."""

    id: int
    uuid: str
    host: str


class IdleServerRow(NamedTuple):
    """A server on a host that has no task_state and no unfinished workflow."""

    id: int
    uuid: str
    host: str
    vm_state: str
    power_state: int
    version: int
    compute_id: str | None
    vcpus: int
    memory_mb: int


class ServerPortsRow(NamedTuple):
    """An idle server on a host. ports: the port ids of its interfaces."""

    uuid: str
    host: str
    ports: tuple[str, ...]


class VolumeAttachmentRow(NamedTuple):
    """A volume attached to an idle server. id, device: the id and uuid of its block device mapping."""

    id: int
    device: str
    server: str
    volume: str
    attachment: str | None
    is_failed: bool


class Agent(NamedTuple):
    """An agent process of a cell."""

    id: str
    epoch: int
    last_seen_up: datetime


def get_server_states(connection: Connection, uuids: Sequence[str]) -> dict[str, ServerStateRow]:
    """Return the states of servers, including deleted ones, by uuid. Unknown uuids are omitted."""
    return {
        row.uuid: ServerStateRow(*row)
        for chunk in split_chunks(uuids)
        for row in connection.execute(_SERVER_STATES, {"b_uuids": chunk})
    }


def list_idle_on_hosts(connection: Connection, hosts: Sequence[str]) -> list[IdleServerRow]:
    """Return the servers on these hosts that have no task_state and no unfinished workflow."""
    return [IdleServerRow(*row) for row in connection.execute(_ON_HOSTS, {"b_hosts": list(hosts)})]


def list_ports_on_hosts(connection: Connection, hosts: Sequence[str]) -> list[ServerPortsRow]:
    """Return the ports of the servers on these hosts that have no task_state and no unfinished workflow."""
    rows = connection.execute(_INTERFACES_ON_HOSTS, {"b_hosts": list(hosts)})
    return [ServerPortsRow(uuid, host, tuple(vif["id"] for vif in vifs)) for uuid, host, vifs in rows]


def list_idle_page(connection: Connection, after: ServerUsageRow | None) -> list[ServerUsageRow]:
    """Return the next page of idle servers (no task_state, no unfinished workflow), in the order of creation.

    after: the paging marker.
    """
    created, id_ = (datetime(1970, 1, 1), 0) if after is None else (after.created_at, after.id)
    return [ServerUsageRow(*row) for row in connection.execute(_IDLE_PAGE, {"b_created": created, "b_id": id_})]


def list_volume_page(connection: Connection, after: int) -> list[VolumeAttachmentRow]:
    """Return the next page of volumes of idle servers, from block device mappings with an id above `after`."""
    return [VolumeAttachmentRow(*row) for row in connection.execute(_VOLUMES, {"b_after": after})]


def get_attachments(connection: Connection, servers: Sequence[str]) -> set[tuple[str, str]]:
    """Return the volume attachments of these servers, as (server, attachment id)."""
    return {
        (row.instance_uuid, row.attachment_id)
        for chunk in split_chunks(servers)
        for row in connection.execute(_ATTACHMENTS, {"b_uuids": chunk})
    }


def list_stuck(connection: Connection, before: datetime) -> list[str]:
    """Return servers that are building or have a task_state, but have no workflow and no update since `before`."""
    return list(connection.execute(_STUCK, {"b_before": before}).scalars())


def list_reclaimable(connection: Connection, before: datetime) -> list[str]:
    """Return the idle servers that were soft-deleted before `before`."""
    return list(connection.execute(_RECLAIMABLE, {"b_before": before}).scalars())


def list_shelved(connection: Connection) -> list[str]:
    """Return the idle servers that are shelved but not offloaded, least recently updated first."""
    return list(connection.execute(_SHELVED).scalars())


def get_shelved_versions(connection: Connection) -> dict[str, int]:
    """Return the row version of each idle server that is shelved, whether or not it is offloaded."""
    return {row[0]: row[1] for row in connection.execute(_MAY_HAVE_IMAGE)}


OverdueQuery = Callable[[Connection, datetime], list[str]]
"""A query that returns the servers that have been in some state since before a given time."""


def list_building_since(connection: Connection, before: datetime) -> list[str]:
    """Return the servers that were created before `before` and are still building."""
    return list(connection.execute(_BUILDING, {"b_before": before}).scalars())


def list_rebooting_since(connection: Connection, before: datetime) -> list[str]:
    """Return the servers that are still in a soft reboot that began before `before`."""
    return list(connection.execute(_REBOOTING, {"b_before": before}).scalars())


def list_rescued_since(connection: Connection, before: datetime) -> list[str]:
    """Return the servers that have been in rescue mode since before `before`."""
    return list(connection.execute(_RESCUED, {"b_before": before}).scalars())


def list_held_workflows(connection: Connection, before: datetime) -> list[tuple[str, str]]:
    """Return (workflow, server) for workflows created before `before` that still wait to be started.

    Only workflows in the state `held` without a deadline count; the engine starts the others when their deadline
    passes.
    """
    return [(row.id, row.subject) for row in connection.execute(_HELD, {"b_before": before})]


def find_active_migrations(connection: Connection, uuids: Sequence[str]) -> set[str]:
    """Return the subset of `uuids` that identify unfinished migrations."""
    return {uuid for chunk in split_chunks(uuids) for uuid in connection.execute(_MOVES, {"b_uuids": chunk}).scalars()}


def find_migrating_servers(connection: Connection, uuids: Sequence[str]) -> set[str]:
    """Return the servers that have a migration in progress."""
    return {uuid for chunk in split_chunks(uuids) for uuid in connection.execute(_MOVING, {"b_uuids": chunk}).scalars()}


def list_node_page(connection: Connection, after: int) -> list[Node]:
    """Return the next page of Kilonova's compute nodes with an id above `after`."""
    return [Node(*row) for row in connection.execute(_NODES, {"b_after": after})]


def list_agents(connection: Connection) -> list[Agent]:
    """Return all agents of the cell."""
    return [Agent(*row) for row in connection.execute(_AGENTS)]


def list_agent_hosts(connection: Connection, agent: str) -> list[str]:
    """Return the hosts that an agent serves."""
    return list(connection.execute(_HOSTS, {"b_agent": agent}).scalars())


def list_old_build_requests(connection: Connection, before: datetime) -> list[str]:
    """Return the servers whose build request (API database) is older than `before`."""
    return list(connection.execute(_OLD_REQUESTS, {"b_before": before}).scalars())


def list_mapping_page(connection: Connection, after: int) -> list[tuple[int, str, str]]:
    """Return the next page of instance mappings with an id above `after`, as (id, server, cell).

    Reads the API database. Deleted servers and servers without a cell are omitted.
    """
    return [(row.id, row.instance_uuid, row.cell_uuid) for row in connection.execute(_MAPPINGS, {"b_after": after})]


def find_unscheduled(connection: Connection, uuids: Sequence[str]) -> set[str]:
    """Return the subset of servers that still have a build request (API database), and so no cell yet."""
    return {
        uuid for chunk in split_chunks(uuids) for uuid in connection.execute(_PENDING, {"b_uuids": chunk}).scalars()
    }


def list_booting(connection: Connection) -> set[str]:
    """Return the servers of all unfinished `boot` workflows in the API database."""
    return {uuid for params in connection.execute(_BOOTS).scalars() for uuid in json.loads(params)["servers"]}


def split_chunks(uuids: Sequence[str]) -> Iterator[list[str]]:
    """Yield the uuids in lists that fit into one statement."""
    for start in range(0, len(uuids), _CHUNK):
        yield list(uuids[start : start + _CHUNK])
