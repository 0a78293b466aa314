"""Offloads servers that have been shelved for `[DEFAULT] shelved_offload_time` seconds."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import shelve
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.memory import Memory
from kilonova.conductor.reconcilers.timeouts import owner_of
from kilonova.core import clock
from kilonova.core.errors import Conflict
from kilonova.db.queries import leftovers, servers


def find(api: ApiContext, memory: Memory) -> Iterator[Finding]:
    """Yield the servers whose time is up. They are looked for every `shelved_poll_interval` seconds."""
    kept, each, now = api.settings.shelved_offload_time, api.settings.shelved_poll_interval, clock.monotonic()
    if kept < 0 or each < 0 or now < memory.facts.get("due", now):
        return
    memory.facts["due"] = now + each
    for cell in api.cells:
        with cell.database.read() as connection:
            found = leftovers.shelved(connection)
        for server in servers.several(cell.database, found):
            since = server.system_metadata.get(shelve.SHELVED_AT)
            if since and clock.age(datetime.fromisoformat(since)) >= kept:
                text = f"Server {server.uuid} was shelved more than {kept} seconds ago and leaves its host"
                yield Finding(
                    server.uuid, text, partial(_offload, api, FoundServer(server, cell.uuid)), 0, routine=True
                )


def _offload(api: ApiContext, found: FoundServer) -> bool:
    try:
        shelve.offload(api, owner_of(found.server), found)
    except Conflict:
        return False
    return True
