"""Offloads servers that have been shelved for `[DEFAULT] shelved_offload_time` seconds, and protects their images."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Final

from kilonova.cells.cell_databases import Cell
from kilonova.clients.images import ImageNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import shelve, shelved_images
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.action_timeouts import get_owner_context
from kilonova.conductor.reconcilers.findings import Finding, apply_objection
from kilonova.conductor.reconcilers.single_checks import isolate
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock
from kilonova.core.errors import Conflict
from kilonova.core.server import Server
from kilonova.db.queries import reconciliation, servers
from kilonova.workflows.evidence import removals

_IMAGES_PER_RUN: Final = 100


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield the offloads that are due, and the unprotected images of servers that Nova or 0.3.0 has shelved."""
    yield from _find_offloads(api, state)
    for cell in api.cells:
        yield from _find_unprotected(api, cell, state.facts.setdefault(f"checked {cell.uuid}", {}))


def _find_unprotected(api: ApiContext, cell: Cell, checked: dict[str, int]) -> Iterator[Finding]:
    """Look at the image of each shelved server once. checked: the row versions of those that are done."""
    with cell.database.read() as connection:
        versions = reconciliation.get_shelved_versions(connection)
    for uuid in checked.keys() - versions.keys():
        del checked[uuid]
    due = [uuid for uuid, version in versions.items() if checked.get(uuid) != version][:_IMAGES_PER_RUN]
    for server in servers.get_many(cell.database, due):
        done = partial(checked.__setitem__, server.uuid, versions[server.uuid])
        yield from isolate(f"Server {server.uuid}", _check_image(api, cell, server, done))


def _check_image(api: ApiContext, cell: Cell, server: Server, done: Callable[[], None]) -> Iterator[Finding]:
    image = server.system_metadata.get(shelve.SHELVED_IMAGE)

    def protect() -> bool:
        with cell.database.read() as connection:
            now = reconciliation.get_server_states(connection, [server.uuid]).get(server.uuid)
        if now is None or now.attended or now.deleted:  # its image may be deleted, or given to Nova
            return False
        with suppress(ImageNotFound):
            shelved_images.protect(api.images, str(image))
        done()
        return True

    subject = f"The image {image} with the root disk of shelved server {server.uuid}"
    try:
        is_protected = not image or api.images.show(image).get("protected")
    except ImageNotFound:
        if server.host is None:
            text = f"{subject} is missing. If the image service was restored, its store may still have the data"
            yield Finding(f"missing {image}", text, None)
            return
        is_protected = True
    if is_protected:
        done()
    else:
        yield Finding(f"protect {image}", f"{subject} is protected from deletion", protect, 0, routine=True)


def _find_offloads(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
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
        finding = Finding(server.uuid, text, partial(_offload, api, found), 0, routine=True)
        yield apply_objection(finding, removals.check_expiry(api, server))


def _offload(api: ApiContext, found: FoundServer) -> bool:
    try:
        shelve.offload(api, get_owner_context(found.server), found)
    except Conflict:
        return False
    return True
