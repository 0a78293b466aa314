"""Queries for the web UI's overview of hosts and their servers. They read few columns, as the page polls."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import compute_nodes, instance_actions, instances, services
from kilonova.db.queries.agent_liveness import SERVICE_UP_AT
from kilonova.db.queries.compute_nodes import WITH_SERVICES
from kilonova.sql.connection import Connection

_N, _S, _I, _A = compute_nodes.c, services.c, instances.c, instance_actions.c
_EXISTS = _I.deleted == sa.false()
_SINCE = sa.bindparam("b_since", type_=SERVICE_UP_AT.type)

_HOSTS = sa.select(
    _N.host, _N.running_vms, _S.disabled, _S.forced_down, SERVICE_UP_AT,
    _N.vcpus_used, _N.vcpus * _N.cpu_allocation_ratio,
    _N.memory_mb_used, _N.memory_mb * _N.ram_allocation_ratio,
    _N.local_gb_used, _N.local_gb * _N.disk_allocation_ratio,
    _S.owner,
).select_from(WITH_SERVICES)  # fmt: skip
_SERVERS = (
    sa.select(_I.host, _I.uuid, _I.display_name, _I.vm_state, _I.task_state)
    .add_columns(_I.vcpus, _I.memory_mb, _I.root_gb + _I.ephemeral_gb)
    .where(_I.host.in_(sa.bindparam("b_hosts", expanding=True)), _EXISTS, _I.hidden == sa.false())
    .order_by(_I.host, _I.created_at, _I.id)
    .limit(sa.bindparam("b_limit", type_=sa.Integer))
)
_DOUBTFUL_HOSTS = (
    sa.select(_N.host, _S.disabled, _S.disabled_reason, _S.forced_down, SERVICE_UP_AT)
    .select_from(WITH_SERVICES)
    .where(sa.or_(_S.disabled, _S.forced_down, SERVICE_UP_AT.is_(None), _SINCE > SERVICE_UP_AT))
)
_COUNT = sa.select(sa.func.count()).where(_EXISTS, _I.hidden == sa.false())
_COUNT_IN_ERROR = _COUNT.where(_I.vm_state == "error")
_COUNT_BY_HOST = (
    _COUNT.add_columns(_I.host).where(_I.host.in_(sa.bindparam("b_hosts", expanding=True))).group_by(_I.host)
)
_NAMES = sa.select(_I.uuid, _I.display_name).where(_I.uuid.in_(sa.bindparam("b_servers", expanding=True)))
_ACTIONS = (
    sa.select(_A.instance_uuid, _A.request_id, _A.action)
    .where(_A.instance_uuid.in_(sa.bindparam("b_servers", expanding=True)))
    .where(_A.request_id.in_(sa.bindparam("b_requests", expanding=True)))
    .order_by(_A.id.desc())
)
_LAST_CHANGES = sa.select(
    sa.select(sa.func.max(_I.id)).scalar_subquery(),
    sa.select(sa.func.max(_I.updated_at)).where(_EXISTS).scalar_subquery(),
    sa.select(sa.func.max(_I.updated_at)).where(_I.deleted == sa.true()).scalar_subquery(),
    sa.select(sa.func.max(_N.id)).scalar_subquery(),
    sa.select(sa.func.max(_N.updated_at)).scalar_subquery(),
    sa.select(sa.func.max(_S.updated_at)).where(_S.agent.is_not(None)).scalar_subquery(),
)


class HostRow(NamedTuple):
    """A host's state and usage as last reported. Totals include the allocation ratios."""

    name: str
    servers: int
    disabled: bool
    forced_down: bool
    last_seen: datetime | None
    vcpus_used: int
    vcpus: float
    memory_mb_used: int
    memory_mb: float
    disk_gb_used: int
    disk_gb: float
    owner: str | None = None


class ServiceRow(NamedTuple):
    """The state of a host's compute service."""

    name: str
    disabled: bool
    disabled_reason: str | None
    forced_down: bool
    last_seen: datetime | None


class ServerRow(NamedTuple):
    """A server as the web UI's overview of hosts shows it."""

    host: str
    id: str
    name: str
    vm_state: str
    task_state: str | None
    vcpus: int
    memory_mb: int
    disk_gb: int


def list_hosts(connection: Connection) -> list[HostRow]:
    """Return all hosts of a cell."""
    return list(map(HostRow._make, connection.execute(_HOSTS)))


def list_servers(connection: Connection, names: Sequence[str], limit: int) -> list[ServerRow]:
    """Return up to `limit` servers on these hosts, ordered by host and creation time."""
    return list(map(ServerRow._make, connection.execute(_SERVERS, {"b_hosts": list(names), "b_limit": limit})))


def list_doubtful_hosts(connection: Connection, since: datetime) -> list[ServiceRow]:
    """Return the hosts that are disabled or forced down, or have sent no heartbeat since the given time."""
    return list(map(ServiceRow._make, connection.execute(_DOUBTFUL_HOSTS, {"b_since": since})))


def count_servers_by_host(connection: Connection, names: Sequence[str]) -> dict[str, int]:
    """Return the number of servers on each of these hosts that has any."""
    return {host: count for count, host in connection.execute(_COUNT_BY_HOST, {"b_hosts": list(names)})}


def count_servers_in_error(connection: Connection) -> int:
    """Return the number of servers in the state ERROR."""
    return int(connection.execute(_COUNT_IN_ERROR).scalar() or 0)


def get_server_names(connection: Connection, servers: Sequence[str]) -> dict[str, str]:
    """Return the names of servers by UUID, including deleted servers."""
    return {row.uuid: row.display_name for row in connection.execute(_NAMES, {"b_servers": list(servers)})}


def get_action_names(
    connection: Connection, servers: Sequence[str], requests: Sequence[str]
) -> dict[tuple[str, str | None], str]:
    """Return the name of the first action of each of these requests on each of these servers, by server and request."""
    rows = connection.execute(_ACTIONS, {"b_servers": list(servers), "b_requests": list(requests)})
    return {(server, request): action for server, request, action in rows}


def get_change_markers(connection: Connection) -> list[object]:
    """Return the highest ids and latest update times of servers and hosts, to detect changes cheaply."""
    return [value for row in connection.execute(_LAST_CHANGES) for value in row]
