"""Deletes soft-deleted servers for good when `[DEFAULT] reclaim_instance_interval` seconds have passed."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import delete
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.memory import Memory
from kilonova.core import clock
from kilonova.db.queries import leftovers, servers


def find(api: ApiContext, _memory: Memory) -> Iterator[Finding]:
    """Yield the servers whose time is up."""
    kept = api.settings.reclaim_instance_interval
    for cell in api.cells if kept > 0 else ():
        with cell.database.read() as connection:
            found = leftovers.reclaimable(connection, clock.after(-kept))
        for server in servers.several(cell.database, found):
            text = f"Server {server.uuid} was deleted more than {kept} seconds ago and is deleted for good"
            yield Finding(server.uuid, text, partial(delete.again, api, server, cell.uuid), grace=0, routine=True)
