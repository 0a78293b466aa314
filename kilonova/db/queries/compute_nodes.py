"""Queries of compute nodes, which the API calls hypervisors.

Nodes whose nova-compute service was deleted are left out of all results.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import json, liveness
from kilonova.core.data_classes import dataclass
from kilonova.db.cell_schema import agents, compute_nodes, services
from kilonova.db.queries.agent_liveness import SERVICE_UP_AT
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.connection import Connection

_NO_LIMIT: Final = 2**31 - 1
_ESCAPE: Final = "/"  # a backslash means different things to the three databases


@dataclass(frozen=True, slots=True)
class ComputeNode:
    """A compute node with its service. Memory in MiB, disk in GiB."""

    id: int
    uuid: str
    host: str
    hypervisor_hostname: str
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
    cpu_info: dict[str, Any]
    supported_instances: list[list[str]]
    stats: dict[str, Any]
    metrics: list[dict[str, Any]]
    numa_topology: str | None
    pci_stats: str | None
    cpu_allocation_ratio: float
    ram_allocation_ratio: float
    disk_allocation_ratio: float
    created_at: datetime
    updated_at: datetime | None
    service_id: int
    service_uuid: str
    service_version: int
    disabled: bool
    disabled_reason: str | None
    forced_down: bool
    up_at: datetime | None

    def is_up(self, now: datetime, down_time: float) -> bool:
        """Return whether the node's service is up. down_time: heartbeat timeout in seconds."""
        return liveness.is_up(self.up_at, now, down_time, forced_down=self.forced_down)


WITH_SERVICES = compute_nodes.join(
    services,
    sa.and_(services.c.host == compute_nodes.c.host, services.c.binary == COMPUTE, services.c.deleted.is_(False)),
).outerjoin(agents, agents.c.id == services.c.agent)
_SELECT = (
    sa.select(
        *compute_nodes.c,
        services.c.id.label("service_id"),
        services.c.uuid.label("service_uuid"),
        services.c.version.label("service_version"),
        services.c.disabled,
        services.c.disabled_reason,
        services.c.forced_down,
        SERVICE_UP_AT.label("up_at"),
    )
    .select_from(WITH_SERVICES)
    .order_by(compute_nodes.c.id)
)
_PAGE = _SELECT.where(compute_nodes.c.id > sa.bindparam("after")).limit(sa.bindparam("count", type_=sa.Integer))
_MATCHING = _SELECT.where(compute_nodes.c.hypervisor_hostname.ilike(sa.bindparam("pattern"), escape=_ESCAPE))
_BY_ID = _SELECT.where(compute_nodes.c.id == sa.bindparam("key"))
_BY_UUID = _SELECT.where(compute_nodes.c.uuid == sa.bindparam("key"))
_BY_HOSTS = _SELECT.where(compute_nodes.c.host.in_(sa.bindparam("hosts", expanding=True)))


def list_nodes(connection: Connection, *, limit: int | None = None, after: int = 0) -> list[ComputeNode]:
    """Return up to `limit` nodes with an id above `after`, ordered by id."""
    values = {"after": after, "count": _NO_LIMIT if limit is None else limit}
    return [_from_row(row) for row in connection.execute(_PAGE, values)]


def search_nodes(connection: Connection, pattern: str) -> list[ComputeNode]:
    """Return the nodes whose hypervisor_hostname contains `pattern`, ignoring case, ordered by id."""
    escaped = pattern
    for special in (_ESCAPE, "%", "_"):
        escaped = escaped.replace(special, _ESCAPE + special)
    return [_from_row(row) for row in connection.execute(_MATCHING, {"pattern": f"%{escaped}%"})]


def list_for_hosts(connection: Connection, hosts: Sequence[str]) -> list[ComputeNode]:
    """Return the nodes of these hosts, ordered by id."""
    return [_from_row(row) for row in connection.execute(_BY_HOSTS, {"hosts": list(hosts)})]


def get_node(connection: Connection, key: str | int) -> ComputeNode | None:
    """Return a node by uuid (str) or id (int), or None."""
    row = connection.execute(_BY_ID if isinstance(key, int) else _BY_UUID, {"key": key}).first()
    return None if row is None else _from_row(row)


def _from_row(row: Any) -> ComputeNode:
    values = dict(row._mapping)
    for name in ("cpu_info", "supported_instances", "stats", "metrics"):
        values[name] = json.loads(values[name])
    return ComputeNode(**values)


# -- sums

_SUMMED: Final = (
    "vcpus", "vcpus_used", "memory_mb", "memory_mb_used", "local_gb", "local_gb_used", "free_ram_mb", "free_disk_gb",
    "current_workload", "running_vms", "disk_available_least",
)  # fmt: skip
SUMMED: Final = ("count", *_SUMMED)
"""The keys of the result of `get_statistics`."""
_SUMS = (
    sa.select(
        sa.func.count().label("nodes"),
        *(sa.func.coalesce(sa.func.sum(compute_nodes.c[name]), 0).label(name) for name in _SUMMED),
    )
    .select_from(WITH_SERVICES)
    .where(services.c.disabled.is_(False))
)


def get_statistics(connection: Connection) -> dict[str, int]:
    """Return the number of nodes with an enabled service (`count`), and the sums of their resources."""
    row = connection.execute(_SUMS).one()._mapping
    return {"count": int(row["nodes"])} | {name: int(row[name]) for name in _SUMMED}


# -- changes

_FAILED = (
    compute_nodes.update()
    .where(compute_nodes.c.host == sa.bindparam("of_host"))
    .values(failed_builds=compute_nodes.c.failed_builds + 1)
)
_BUILT = (
    compute_nodes.update()
    .where(compute_nodes.c.host == sa.bindparam("of_host"), compute_nodes.c.failed_builds > 0)
    .values(failed_builds=0)
)
_DELETE = compute_nodes.delete().where(compute_nodes.c.host == sa.bindparam("of_host"))


def count_build(connection: Connection, host: str, *, failed: bool) -> None:
    """Record the result of a build on a host: a failure increments its failed-build count, a success resets it.

    The BuildFailureWeigher reads this count.
    """
    connection.execute(_FAILED if failed else _BUILT, {"of_host": host})


def delete_node(connection: Connection, host: str) -> bool:
    """Delete the node of a host; False if there was none."""
    return connection.execute(_DELETE, {"of_host": host}).rowcount > 0


_NAMED = _SELECT.where(compute_nodes.c.hypervisor_hostname == sa.bindparam("of_name"))


def list_by_hostname(connection: Connection, hostname: str) -> list[ComputeNode]:
    """Return the nodes whose hypervisor_hostname equals `hostname`."""
    return [_from_row(row) for row in connection.execute(_NAMED, {"of_name": hostname})]
