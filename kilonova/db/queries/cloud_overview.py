"""Queries for the web UI's overview of hosts and their servers. They read few columns, as the page polls."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import compute_nodes, instances, services
from kilonova.db.queries.compute_nodes import LAST_SEEN, WITH_SERVICES
from kilonova.sql.connection import Connection

_N, _S, _I = compute_nodes.c, services.c, instances.c
_EXISTS = _I.deleted == sa.false()

_HOSTS = sa.select(
    _N.host, _N.running_vms, _S.disabled, _S.forced_down, sa.type_coerce(LAST_SEEN, _S.last_seen_up.type),
    _N.vcpus_used, _N.vcpus * _N.cpu_allocation_ratio,
    _N.memory_mb_used, _N.memory_mb * _N.ram_allocation_ratio,
    _N.local_gb_used, _N.local_gb * _N.disk_allocation_ratio,
).select_from(WITH_SERVICES)  # fmt: skip
_SERVERS = (
    sa.select(_I.host, _I.uuid, _I.display_name, _I.vm_state, _I.task_state)
    .add_columns(_I.vcpus, _I.memory_mb, _I.root_gb + _I.ephemeral_gb)
    .where(_I.host.in_(sa.bindparam("b_hosts", expanding=True)), _EXISTS, _I.hidden == sa.false())
    .order_by(_I.host, _I.created_at, _I.id)
    .limit(sa.bindparam("b_limit", type_=sa.Integer))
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


def get_change_markers(connection: Connection) -> list[object]:
    """Return the highest ids and latest update times of servers and hosts, to detect changes cheaply."""
    return [value for row in connection.execute(_LAST_CHANGES) for value in row]
