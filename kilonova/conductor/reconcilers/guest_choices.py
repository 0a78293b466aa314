"""Stores the machine type and device models of guests whose servers lack them, such as those of earlier releases."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

from kilonova.bus.calls import Guests
from kilonova.cells.cell_databases import Cell
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.core.server import Server
from kilonova.db.queries import servers


def find_missing(cell: Cell, response: Guests) -> Iterator[Finding]:
    """Yield a repair for each server that lacks one of its host's choices. Stored values are never replaced."""
    guests = {(guest.server, guest.host): guest.choices for guest in response.guests if guest.choices}
    for server in servers.get_many(cell.database, [uuid for uuid, _ in guests]) if guests else ():
        choices = guests.get((server.uuid, server.host or ""), {})
        if missing := {key: value for key, value in choices.items() if key not in server.system_metadata}:
            text = f"Server {server.uuid} keeps the hardware that host {server.host} has given its guest"
            yield Finding(f"choices {server.uuid}", text, partial(_store, cell, server, missing), 0, routine=True)


def _store(cell: Cell, server: Server, choices: Mapping[str, str]) -> bool:
    values = {"system_metadata": server.system_metadata | dict(choices)}
    with cell.database.write() as connection:
        return servers.update(connection, server.uuid, values, tasks=(None,), version=server.version)
