"""Reconciler of instance mappings, the rows in the API database with the cell and the size of each server.

Mappings disagree with the cells only if databases were restored from different points in time.

A server without a mapping is listed but cannot be used, so it gets a new mapping. If a server's mapping is queued for
deletion, the server is deleted again. A mapping with the wrong size makes quota usage wrong, so it gets the server's
size.

A mapping whose server is in no cell is queued for deletion only with an operator's approval. The other reconcilers
would take that as proof that the server was deleted.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import delete
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.action_timeouts import get_owner_context
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import states
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.db.queries import actions, block_devices, build_requests, reconciliation, servers
from kilonova.db.queries.reconciliation import ServerUsageRow
from kilonova.workflows.moves.change_cell import delete_unmapped

_RESTORING_ACTIONS: Final = ("restore", "resetState")


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each instance mapping that disagrees with the servers in the cells."""
    existing: set[str] = set()
    for cell in api.cells.list_all():
        for batch in _iter_idle_pages(state, cell):
            existing.update(server.uuid for server in batch)
            yield from _find_wrong_mappings(api, cell, batch)
    yield from _find_without_server(api, state, existing)


def _iter_idle_pages(state: ReconcilerState, cell: Cell) -> Iterator[list[ServerUsageRow]]:
    after: ServerUsageRow | None = None
    while not state.pause(0):
        with cell.database.read() as connection:
            batch = reconciliation.list_idle_page(connection, after)
        if not batch:
            return
        after = batch[-1]
        yield batch


def _find_without_server(api: ApiContext, state: ReconcilerState, existing: Container[str]) -> Iterator[Finding]:
    after = 0
    while not state.pause(0):
        with api.cells.api.read() as connection:
            batch = reconciliation.list_mapping_page(connection, after)
        if not batch:
            return
        after = batch[-1][0]
        for uuid, row in find_idle_servers(api, [uuid for _, uuid, _ in batch if uuid not in existing]).items():
            if row is None:
                text = f"Server {uuid} is in no cell. Repair: record it as deleted, which frees its guest and devices"
                yield Finding(
                    f"missing {uuid}", text, partial(_queue_for_delete, api, uuid), unproven=True, affects=uuid
                )
            elif row.deleted:
                text = f"Server {uuid} is deleted; it is no longer counted"
                yield Finding(f"gone {uuid}", text, partial(_queue_for_delete, api, uuid))


def _queue_for_delete(api: ApiContext, uuid: str) -> bool:
    with api.cells.api.write() as connection:
        build_requests.queue_delete(connection, uuid)
    return True


def _find_wrong_mappings(api: ApiContext, cell: Cell, batch: Sequence[ServerUsageRow]) -> Iterator[Finding]:
    with api.cells.api.read() as connection:
        mappings = build_requests.get_mappings(connection, [server.uuid for server in batch])
    for server in batch:
        uuid, mapping = server.uuid, mappings.get(server.uuid)
        if mapping is None:
            text = f"No mapping knew server {uuid} of cell {cell.name}; it has one again"
            yield Finding(f"unmapped {uuid}", text, partial(_restore_mapping, api, cell, uuid))
        elif mapping.cell_uuid not in (None, cell.uuid):
            text = f"Server {uuid} is in cell {cell.name}, and its mapping names another; one of the two is kept"
            yield Finding(f"elsewhere {uuid}", text, partial(_resolve_cell_conflict, api, cell, mapping))
        elif server.vm_state == states.SOFT_DELETED:
            if not mapping.queued_for_delete:
                text = f"Server {uuid} is soft-deleted; it is no longer counted"
                yield Finding(f"kept {uuid}", text, partial(_queue_for_delete, api, uuid))
        elif mapping.queued_for_delete:
            if _was_restored(cell, uuid):
                text = f"Server {uuid} was restored after its deletion; it is counted again"
                yield Finding(f"back {uuid}", text, partial(_unqueue_for_delete, api, uuid))
                continue
            text = f"Server {uuid} of cell {cell.name} was deleted before; it is deleted again"
            yield Finding(f"undead {uuid}", text, partial(_delete, api, cell, uuid))
        elif (mapping.vcpus, mapping.memory_mb) != (server.vcpus, server.memory_mb):
            size = f"{server.vcpus} cores and {server.memory_mb} MiB"
            text = f"Server {uuid} did not count against quotas with its {size}; it does now"
            yield Finding(f"resized {uuid}", text, partial(_copy_size, api, cell, uuid))


def _resolve_cell_conflict(api: ApiContext, cell: Cell, mapping: build_requests.Mapping) -> bool:
    """Repair a server found in a cell other than the one that its instance mapping names.

    If the mapped cell has the server, this copy is left over from a move between cells, and is deleted. Otherwise the
    mapping is corrected.
    """
    if servers.get(api.cells.database(mapping.cell_uuid or ""), mapping.uuid, deleted=True) is not None:
        return delete_unmapped(api, cell.uuid, mapping.uuid)
    with api.cells.api.write() as connection:
        return build_requests.change_cell(connection, mapping, cell.uuid)


def _was_restored(cell: Cell, uuid: str) -> bool:
    """Return whether a user or an administrator has undone the server's deletion, and not deleted it again since."""
    with cell.database.read() as connection:
        return actions.find_newest(connection, uuid, ("delete", *_RESTORING_ACTIONS)) in _RESTORING_ACTIONS


def _unqueue_for_delete(api: ApiContext, uuid: str) -> bool:
    with api.cells.api.write() as connection:
        build_requests.queue_delete(connection, uuid, queued=False)
    return True


def _restore_mapping(api: ApiContext, cell: Cell, uuid: str) -> bool:
    server = servers.get(cell.database, uuid)
    if server is None or build_requests.get_mapping(api.cells.api, uuid) is not None:
        return False
    devices = block_devices.list_for_server(cell.database, uuid)
    with api.cells.api.write() as connection:
        build_requests.restore_mapping(connection, server, devices, cell.uuid)
    return True


def _copy_size(api: ApiContext, cell: Cell, uuid: str) -> bool:
    server = servers.get(cell.database, uuid)
    if server is None:
        return False
    with api.cells.api.write() as connection:
        build_requests.set_size(connection, uuid, server.vcpus, server.memory_mb)
        build_requests.update_spec(connection, uuid, flavor=msgspec.convert(server.flavor, FlavorSpec))
    return True


def _delete(api: ApiContext, cell: Cell, uuid: str) -> bool:
    """Repeat the user's request, so that a server that was only soft-deleted can still be restored."""
    if (server := servers.get(cell.database, uuid)) is not None:
        delete.delete(api, get_owner_context(server), FoundServer(server, cell.uuid))
    return server is not None
