"""The protected servers that a migration, resize or evacuation has taken to a host that does not protect them."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.ha import modes, protection
from kilonova.core.server import Server
from kilonova.db.queries import hosts, move_planning
from kilonova.sql.connection import Connection


class UnprotectedServer(NamedTuple):
    """A server that has lost its protection. source: the host on which it had it."""

    server: str
    name: str
    host: str | None
    source: str


def list_servers(api: ApiContext, all_modes: modes.Modes) -> list[UnprotectedServer]:
    """Return these servers, of all cells that can be read."""
    if not all_modes.recovering:
        return []
    with api.cells.api.read() as connection:
        all_hosts = {host for host, _ in hosts.list_mappings(connection)}
    found = {}
    for cell, rows in read_each(api, partial(_list_candidates, all_modes, all_hosts)):
        for server, source in rows or ():
            protecting = protection.list_protecting_hosts(api.settings, cell.database, all_modes, server, source)
            if protecting is not None and server.host not in protecting:
                found[server.uuid] = UnprotectedServer(server.uuid, server.display_name, server.host, source)
    return list(found.values())


def _list_candidates(all_modes: modes.Modes, all_hosts: set[str], connection: Connection) -> list[tuple[Server, str]]:
    recovering, with_files = all_modes.recovering, all_modes.recovering_files
    return [
        *move_planning.list_moved_servers(connection, recovering, all_hosts - recovering),
        *move_planning.list_moved_servers(connection, with_files, recovering - with_files),
    ]
