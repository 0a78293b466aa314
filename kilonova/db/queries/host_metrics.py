"""Queries that store the periodic metrics of hosts.

They leave a compute node's `updated_at` unchanged, from which schedulers conclude that it counts their recent claims.
Schedulers notice new metrics by `agents.metrics_count` instead.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import agents, compute_nodes, services
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.engine import Database

_ROWS_PER_TRANSACTION: Final = 500


class MeasuredNode(NamedTuple):
    """The names and the address of a host that reports metrics."""

    host: str
    node: str
    host_ip: str | None


_NODES = (
    sa.select(compute_nodes.c.host, compute_nodes.c.hypervisor_hostname, compute_nodes.c.host_ip)
    .join(services, services.c.host == compute_nodes.c.host)
    .where(services.c.agent == sa.bindparam("agent"), services.c.binary == COMPUTE, services.c.deleted.is_(False))
    .order_by(compute_nodes.c.id)
)
_STORE = (
    compute_nodes.update()
    .where(compute_nodes.c.host == sa.bindparam("of_host"))
    .values(metrics=sa.bindparam("new_metrics"), updated_at=compute_nodes.c.updated_at)
)
_ANNOUNCE = agents.update().where(agents.c.id == sa.bindparam("agent")).values(metrics_count=agents.c.metrics_count + 1)


def list_nodes(db: Database, agent: str) -> list[MeasuredNode]:
    """Return the compute nodes that an agent has registered."""
    with db.read() as connection:
        return [MeasuredNode(*row) for row in connection.execute(_NODES, {"agent": agent})]


def store(db: Database, agent: str, metrics: Mapping[str, str]) -> None:
    """Replace the metrics of an agent's hosts. metrics: the JSON text by host."""
    rows = [{"of_host": host, "new_metrics": text} for host, text in metrics.items()]
    for start in range(0, len(rows), _ROWS_PER_TRANSACTION):
        with db.write() as connection:
            connection.execute(_STORE, rows[start : start + _ROWS_PER_TRANSACTION])
    with db.write() as connection:
        connection.execute(_ANNOUNCE, {"agent": agent})
