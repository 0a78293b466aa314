"""Offloads servers that have been shelved for `[DEFAULT] shelved_offload_time` seconds."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import shelve
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.action_timeouts import get_owner_context
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.single_checks import isolate
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock
from kilonova.core.errors import Conflict
from kilonova.db.queries import reconciliation, servers


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield an offload task for each shelved server that is due. Checks every `shelved_poll_interval` seconds."""
    offload_time, interval, now = (
        api.settings.shelved_offload_time,
        api.settings.shelved_poll_interval,
        clock.monotonic(),
    )
    if offload_time < 0 or interval < 0 or now < state.facts.get("due", now):
        return
    state.facts["due"] = now + interval
    for cell in api.cells:
        with cell.database.read() as connection:
            uuids = reconciliation.list_shelved(connection)
        for server in servers.get_many(cell.database, uuids):
            yield from isolate(f"Server {server.uuid}", _check_server(api, FoundServer(server, cell.uuid)))


def _check_server(api: ApiContext, found: FoundServer) -> Iterator[Finding]:
    server, offload_time = found.server, api.settings.shelved_offload_time
    since = server.system_metadata.get(shelve.SHELVED_AT)
    if since and clock.age(datetime.fromisoformat(since)) >= offload_time:
        text = f"Server {server.uuid} was shelved more than {offload_time} seconds ago and leaves its host"
        yield Finding(server.uuid, text, partial(_offload, api, found), 0, routine=True)


def _offload(api: ApiContext, found: FoundServer) -> bool:
    try:
        shelve.offload(api, get_owner_context(found.server), found)
    except Conflict:
        return False
    return True
