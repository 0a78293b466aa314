"""Queries that read, for all servers of a cell at once, what a plan of moves needs to know."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import states
from kilonova.core.server import Server
from kilonova.db import cell_schema
from kilonova.db.cell_schema import share_mapping
from kilonova.db.queries import migrations
from kilonova.db.queries.servers import COLUMNS, I, from_row
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_PAGE: Final = 200
_HOSTED = (I.host.is_not(None), I.deleted == sa.false(), I.hidden == sa.false(), I.owner.is_(None))
_SERVERS = sa.select(*COLUMNS).where(*_HOSTED, I.id > sa.bindparam("b_after")).order_by(I.id).limit(_PAGE)
_USAGE = sa.select(I.host, sa.func.sum(I.memory_mb), sa.func.sum(I.vcpus)).where(*_HOSTED).group_by(I.host)
_WITH_SHARES = sa.select(share_mapping.c.instance_uuid).distinct()
_M = cell_schema.migrations.c
_MOVED = (
    sa.select(*COLUMNS, _M.source_compute)
    .where(*_HOSTED, _M.instance_uuid == I.uuid, I.host.in_(sa.bindparam("b_hosts", expanding=True)))
    .where(_M.source_compute.in_(sa.bindparam("b_sources", expanding=True)))
    .order_by(_M.id)
)
_LATER = cell_schema.migrations.alias("later").c
_HARMFUL = (
    sa.select(I.host)
    .distinct()
    .where(*_HOSTED, I.vm_state == states.ERROR, _M.instance_uuid == I.uuid, _M.dest_compute == I.host)
    .where(_M.status.in_(("error", "failed")))
    .where(~sa.exists().where(_LATER.instance_uuid == _M.instance_uuid, _LATER.id > _M.id))
)


class MoveFacts(NamedTuple):
    """The rows outside the table of servers that affect their moves.

    unconfirmed: the servers with a resize or cold migration that is neither confirmed nor reverted.
    with_shares: the servers that have shares.
    hosts_to_clean: by server, the hosts that still have to delete its old guest.
    """

    unconfirmed: frozenset[str]
    with_shares: frozenset[str]
    hosts_to_clean: dict[str, list[str]]


def read_facts(connection: Connection) -> MoveFacts:
    """Return the facts of all servers of the cell."""
    unfinished = migrations.list_unfinished(connection)
    hosts_to_clean: dict[str, list[str]] = {}
    for row in unfinished:
        if row.status in ("done", *migrations.UNCONFIRMED) and row.source_compute:
            hosts_to_clean.setdefault(row.instance_uuid, []).append(row.source_compute)
    unconfirmed = frozenset(row.instance_uuid for row in unfinished if row.status in migrations.UNCONFIRMED)
    return MoveFacts(unconfirmed, frozenset(connection.execute(_WITH_SHARES).scalars()), hosts_to_clean)


def iter_hosted_servers(database: Database) -> Iterator[list[Server]]:
    """Yield all servers that are on a host, oldest first, in pages: all at once would take much memory and time."""
    after = 0
    while True:
        with database.read() as connection:
            page = [from_row(row) for row in connection.execute(_SERVERS, {"b_after": after})]
        if not page:
            return
        yield page
        after = page[-1].id


def sum_usage_by_host(connection: Connection) -> dict[str, tuple[int, int]]:
    """Return the memory in MiB and the vCPUs of the servers on each host that has any."""
    return {host: (int(memory), int(vcpus)) for host, memory, vcpus in connection.execute(_USAGE)}


def list_moved_servers(
    connection: Connection, sources: Collection[str], hosts: Collection[str]
) -> list[tuple[Server, str]]:
    """Return the servers on `hosts` that have a migration record from one of the `sources`, each with that source."""
    if not (sources and hosts):
        return []
    rows = connection.execute(_MOVED, {"b_sources": sorted(sources), "b_hosts": sorted(hosts)})
    return [(from_row(row[:-1]), row[-1]) for row in rows]


def list_harmful_hosts(connection: Connection) -> set[str]:
    """Return the hosts that have a server which is in ERROR, and whose migration there has failed."""
    return set(connection.execute(_HARMFUL).scalars())
