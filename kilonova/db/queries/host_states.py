"""Queries for the scheduler's host states: hypervisors with their service and agent, and aggregates."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from datetime import datetime
from functools import lru_cache
from typing import Any, NamedTuple

import msgspec
import sqlalchemy as sa

from kilonova.core import json
from kilonova.db.api_schema import (
    aggregate_hosts,
    aggregate_metadata,
    aggregates,
    cell_mappings,
)
from kilonova.db.cell_schema import agents, compute_nodes, services
from kilonova.sql.engine import Database

CELL0 = "00000000-0000-0000-0000-000000000000"
CHUNK = 500  # values in one IN list; old SQLite versions support 999 variables


class HostRow(msgspec.Struct, frozen=True):
    """A compute node and its service, as the scheduler reads them. Memory is in MiB, disk in GiB.

    uuid: of both the node and its resource provider. The parsed JSON fields (cpu_info, stats …) can be shared between
    rows and must not be modified. numa_topology and pci_stats stay JSON text, and are parsed only for requests that
    need them (`core.numa.serialization`, `core.pci.pools`).
    """

    uuid: str
    cell_uuid: str
    id: int
    host: str
    node: str
    hypervisor_type: str
    hypervisor_version: int
    host_ip: str | None
    vcpus: int
    memory_mb: int
    local_gb: int
    vcpus_used: int
    memory_mb_used: int
    local_gb_used: int
    free_ram_mb: int
    free_disk_gb: int
    disk_available_least: int | None
    current_workload: int
    running_vms: int
    failed_builds: int
    cpu_info: Any
    supported_instances: tuple[tuple[str, str, str], ...]
    stats: dict[str, Any]
    metrics: Any
    cpu_allocation_ratio: float
    ram_allocation_ratio: float
    disk_allocation_ratio: float
    service_disabled: bool
    service_disabled_reason: str | None
    forced_down: bool
    agent: str | None
    last_seen_up: datetime | None
    changed_at: datetime
    numa_topology: str | None = None
    pci_stats: str | None = None


class AggregateRow(msgspec.Struct, frozen=True):
    """An aggregate with its hosts and metadata."""

    id: int
    uuid: str
    name: str
    hosts: frozenset[str]
    metadata: dict[str, str]


class AgentActivity(NamedTuple):
    """The time of each agent's last heartbeat, and how often it has reported metrics (if ever), by agent id.

    presumed_up: the later time, for agents that were presumed up during a broker outage and have not returned.
    """

    heartbeats: dict[str, datetime]
    metrics_counts: dict[str, int]
    presumed_up: dict[str, datetime]


_NODE = compute_nodes.c
_SERVICE = services.c
_node_changed = sa.func.coalesce(_NODE.updated_at, _NODE.created_at)
_service_changed = sa.func.coalesce(_SERVICE.updated_at, _SERVICE.created_at)
_changed_at = sa.case((_node_changed >= _service_changed, _node_changed), else_=_service_changed)
_is_own_service = sa.and_(_SERVICE.binary == "nova-compute", _SERVICE.deleted == sa.false(), _SERVICE.owner.is_(None))
_hosts = (
    sa.select(
        _NODE.uuid,
        _NODE.id,
        _NODE.host,
        _NODE.hypervisor_hostname,
        _NODE.hypervisor_type,
        _NODE.hypervisor_version,
        _NODE.host_ip,
        _NODE.vcpus,
        _NODE.memory_mb,
        _NODE.local_gb,
        _NODE.vcpus_used,
        _NODE.memory_mb_used,
        _NODE.local_gb_used,
        _NODE.free_ram_mb,
        _NODE.free_disk_gb,
        _NODE.disk_available_least,
        _NODE.current_workload,
        _NODE.running_vms,
        _NODE.failed_builds,
        _NODE.cpu_info,
        _NODE.supported_instances,
        _NODE.stats,
        _NODE.metrics,
        _NODE.cpu_allocation_ratio,
        _NODE.ram_allocation_ratio,
        _NODE.disk_allocation_ratio,
        _SERVICE.disabled,
        _SERVICE.disabled_reason,
        _SERVICE.forced_down,
        _SERVICE.agent,
        _SERVICE.last_seen_up,
        _changed_at.label("changed_at"),
        _NODE.numa_topology,
        _NODE.pci_stats,
    )
    .select_from(compute_nodes.join(services, sa.and_(_SERVICE.host == _NODE.host, _is_own_service)))
    .order_by(_NODE.id)
)
_hosts_since = _hosts.where(_changed_at >= sa.bindparam("since"))
_hosts_named = _hosts.where(_NODE.host.in_(sa.bindparam("hosts", expanding=True)))
_has_other_owner = sa.exists().where(_SERVICE.host == _NODE.host, _SERVICE.owner.is_not(None))
_without_service = (
    sa.select(_NODE.host, _NODE.hypervisor_hostname, _NODE.uuid, _has_other_owner)
    .where(~sa.exists().where(_SERVICE.host == _NODE.host, _is_own_service))
    .order_by(_NODE.id)
)
_hosts_of_agents = _hosts.where(_SERVICE.agent.in_(sa.bindparam("agents", expanding=True)))
_agents = sa.select(agents.c.id, agents.c.last_seen_up, agents.c.metrics_count, agents.c.presumed_up_at)


def _build_change_columns(table: sa.Table, *where: sa.ColumnElement[bool]) -> list[Any]:
    return [
        sa.select(sa.func.count()).select_from(table).where(*where).scalar_subquery(),
        sa.select(sa.func.max(table.c.created_at)).where(*where).scalar_subquery(),
        sa.select(sa.func.max(table.c.updated_at)).where(*where).scalar_subquery(),
    ]


_host_mark = sa.select(
    *_build_change_columns(compute_nodes),
    *_build_change_columns(services, _is_own_service),
)
_latest_host = sa.select(aggregate_hosts).order_by(aggregate_hosts.c.id.desc()).limit(1).subquery()
_aggregate_mark = sa.select(
    *_build_change_columns(aggregates),
    *_build_change_columns(aggregate_metadata),
    # rows of aggregate_hosts are never updated, so their count and the latest row reveal all changes
    sa.select(sa.func.count()).select_from(aggregate_hosts).scalar_subquery(),
    sa.select(_latest_host.c.id).scalar_subquery(),
    sa.select(_latest_host.c.created_at).scalar_subquery(),
)
_cells = (
    sa.select(cell_mappings.c.uuid)
    .where(cell_mappings.c.disabled == sa.false(), cell_mappings.c.uuid != CELL0)
    .order_by(cell_mappings.c.id)
)
_aggregates = sa.select(aggregates.c.id, aggregates.c.uuid, aggregates.c.name).order_by(aggregates.c.id)
_aggregate_hosts = sa.select(aggregate_hosts.c.aggregate_id, aggregate_hosts.c.host)
_aggregate_metadata = sa.select(
    aggregate_metadata.c.aggregate_id, aggregate_metadata.c.key, aggregate_metadata.c.value
).order_by(aggregate_metadata.c.id)
ChangeMarker = tuple[Any, ...]


def list_enabled_cells(api: Database) -> tuple[str, ...]:
    """Return the uuids of all enabled cells except cell0."""
    with api.read() as connection:
        return tuple(connection.execute(_cells).scalars())


def get_host_marker(cell: Database) -> ChangeMarker:
    """Return a value that differs whenever a hypervisor or compute service was added, changed or deleted."""
    with cell.read() as connection:
        return tuple(connection.execute(_host_mark).one())


def get_aggregate_marker(api: Database) -> ChangeMarker:
    """Return a value that differs whenever an aggregate, its hosts or its metadata changed."""
    with api.read() as connection:
        return tuple(connection.execute(_aggregate_mark).one())


def list_hosts(cell: Database, cell_uuid: str) -> list[HostRow]:
    """Return all hypervisors that have a compute service."""
    with cell.read() as connection:
        return [_to_host_row(cell_uuid, row) for row in connection.execute(_hosts)]


def list_hosts_changed_since(cell: Database, cell_uuid: str, since: datetime) -> list[HostRow]:
    """Return the hypervisors whose compute node or service changed at `since` or later."""
    with cell.read() as connection:
        return [_to_host_row(cell_uuid, row) for row in connection.execute(_hosts_since, {"since": since})]


def list_hosts_by_name(cell: Database, cell_uuid: str, hosts: Iterable[str]) -> list[HostRow]:
    """Return the hypervisors of these hosts. Hosts without a hypervisor or service are left out."""
    return _list_in_chunks(cell, cell_uuid, _hosts_named, "hosts", hosts)


def list_hosts_of_agents(cell: Database, cell_uuid: str, agent_ids: Iterable[str]) -> list[HostRow]:
    """Return the hypervisors that these agents serve."""
    return _list_in_chunks(cell, cell_uuid, _hosts_of_agents, "agents", agent_ids)


def _list_in_chunks(
    cell: Database, cell_uuid: str, query: sa.Select[Any], parameter: str, values: Iterable[str]
) -> list[HostRow]:
    names = sorted(set(values))
    with cell.read() as connection:
        return [
            _to_host_row(cell_uuid, row)
            for start in range(0, len(names), CHUNK)
            for row in connection.execute(query, {parameter: names[start : start + CHUNK]})
        ]


def list_nodes_without_service(cell: Database) -> tuple[list[tuple[str, str]], set[str]]:
    """Return the hypervisors that all other queries omit.

    These are those without a compute service, as (host, node), and the UUIDs of those with another owner.
    """
    with cell.read() as connection:
        rows = connection.execute(_without_service).all()
    return [(host, node) for host, node, _, other in rows if not other], {uuid for _, _, uuid, other in rows if other}


def get_agent_activity(cell: Database) -> AgentActivity:
    """Return what shows that the agents of a cell are alive, or have reported new metrics."""
    with cell.read() as connection:
        rows = connection.execute(_agents).all()
    return AgentActivity(
        {agent: seen for agent, seen, _, _ in rows},
        {agent: count for agent, _, count, _ in rows if count},
        {agent: presumed for agent, seen, _, presumed in rows if presumed is not None and presumed > seen},
    )


def load_aggregates(api: Database) -> tuple[AggregateRow, ...]:
    """Return all aggregates, oldest first."""
    hosts: dict[int, set[str]] = {}
    metadata: dict[int, dict[str, str]] = {}
    with api.read() as connection:
        for aggregate, host in connection.execute(_aggregate_hosts):
            hosts.setdefault(aggregate, set()).add(host)
        for aggregate, key, value in connection.execute(_aggregate_metadata):
            metadata.setdefault(aggregate, {})[key] = value
        return tuple(
            AggregateRow(id_, uuid, name, frozenset(hosts.get(id_, ())), metadata.get(id_, {}))
            for id_, uuid, name in connection.execute(_aggregates)
        )


def _to_host_row(cell_uuid: str, row: Any) -> HostRow:
    """Convert a result row of the `_hosts` query to a HostRow, adding the cell's uuid.

    The query's columns are in the order of HostRow's fields.
    """
    uuid, *values = row
    for index, decode in _DECODERS_BY_POSITION:
        values[index] = decode(values[index])
    return HostRow(uuid, cell_uuid, *values)


@lru_cache(maxsize=4096)
def _parse_json(text: str | None) -> Any:
    """Parse a JSON column. The result is cached, because similar hypervisors have the same text."""
    try:
        return json.loads(text) if text else {}
    except ValueError:
        return {}


def _parse_json_object(text: str | None) -> dict[str, Any]:
    parsed = _parse_json(text)
    return parsed if isinstance(parsed, dict) else {}


@lru_cache(maxsize=256)
def _parse_supported_instances(text: str | None) -> tuple[tuple[str, str, str], ...]:
    parsed = _parse_json(text)
    rows = parsed if isinstance(parsed, list) else []
    return tuple((str(row[0]), str(row[1]), str(row[2])) for row in rows if isinstance(row, list) and len(row) == 3)


def _intern(text: str | None) -> str | None:
    return text and sys.intern(text)


_DECODERS: dict[str, Callable[[str | None], Any]] = {
    "cpu_info": _parse_json,
    "supported_instances": _parse_supported_instances,
    "stats": _parse_json_object,
    "metrics": _parse_json,
    "numa_topology": _intern,
    "pci_stats": _intern,
}
_DECODERS_BY_POSITION = [
    (index - 1, _DECODERS[name]) for index, name in enumerate(_hosts.selected_columns.keys()) if name in _DECODERS
]
"""(position after the uuid, decoder) of each column that needs one."""
