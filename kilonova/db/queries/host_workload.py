"""Queries of the servers and migrations on a host, checked before the host is deleted or changes its zone."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import instances, migrations
from kilonova.db.queries.migrations import OF_DELETED_SERVER, UNDER_WAY
from kilonova.sql.connection import Connection

_I, _M = instances.c, migrations.c

_SERVERS = (
    sa.select(_I.host, _I.id, _I.uuid, _I.display_name, _I.hostname)
    .where(_I.host.in_(sa.bindparam("b_hosts", expanding=True)), _I.deleted == sa.false(), _I.hidden == sa.false())
    .order_by(_I.id)
)
_HOSTS_WITH_SERVERS = (
    sa.select(_I.host).distinct().where(_I.host.in_(sa.bindparam("b_hosts", expanding=True)), _I.deleted == sa.false())
)
_MOVING = (
    sa.select(_M.id)
    .where(
        sa.or_(_M.source_compute == sa.bindparam("b_host"), _M.dest_compute == sa.bindparam("b_host")),
        _M.status.in_(UNDER_WAY),
    )
    .limit(1)
)
_EVACUATED = (
    sa.select(_M.id)
    .where(_M.source_compute == sa.bindparam("b_host"), _M.migration_type == "evacuation", _M.status == "done")
    .where(~OF_DELETED_SERVER)
    .limit(1)
)

_BY_PROJECT = (
    sa.select(_I.project_id, *(sa.func.sum(use) for use in (_I.vcpus, _I.memory_mb, _I.root_gb + _I.ephemeral_gb)))
    .where(_I.host == sa.bindparam("b_host"), _I.deleted == sa.false())
    .group_by(_I.project_id)
    .order_by(_I.project_id)
)


class HostedServer(NamedTuple):
    """A server on a host, as hypervisor lists show it."""

    host: str
    id: int
    uuid: str
    display_name: str
    hostname: str


def list_servers(connection: Connection, hosts: Sequence[str]) -> dict[str, list[HostedServer]]:
    """Return the servers on these hosts, by host."""
    by_host: dict[str, list[HostedServer]] = {}
    for row in connection.execute(_SERVERS, {"b_hosts": list(hosts)}):
        by_host.setdefault(row.host, []).append(HostedServer(*row))
    return by_host


def sum_usage_by_project(connection: Connection, host: str) -> list[tuple[str, int, int, int]]:
    """Return (project, vCPUs, memory in MiB, disk in GiB) for each project with servers on the host."""
    rows = connection.execute(_BY_PROJECT, {"b_host": host})
    return [(row[0], int(row[1]), int(row[2]), int(row[3])) for row in rows]


def find_hosts_with_servers(connection: Connection, hosts: Sequence[str]) -> set[str]:
    """Return the subset of `hosts` that have at least one server."""
    return set(connection.execute(_HOSTS_WITH_SERVERS, {"b_hosts": list(hosts)}).scalars())


def has_active_migration(connection: Connection, host: str) -> bool:
    """Return whether a migration from or to the host is in progress."""
    return _has_rows(connection.execute(_MOVING, {"b_host": host}))


def was_evacuated(connection: Connection, host: str) -> bool:
    """Return whether the host has not yet deleted the old guests of evacuated servers that still exist."""
    return _has_rows(connection.execute(_EVACUATED, {"b_host": host}))


def _has_rows(rows: Any) -> bool:
    return rows.first() is not None
