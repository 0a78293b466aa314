"""Reconciler of Placement allocations: deletes orphaned allocations, and claims missing allocations again.

Workflows normally release what they claim. Allocations leak if Placement is unreachable for so long that a rollback is
abandoned. They also leak if databases are restored from different points in time.

A consumer counts as a server if it holds VCPU or MEMORY_MB of a compute node and is not a migration. A consumer that no
database knows may belong to another service, so only an operator may release its allocations.

Missing allocations are claimed by the scheduler, which can compute them from the flavor. The reconciler pauses between
compute nodes, to limit the load on Placement.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from kilonova.bus.calls import SelectDestinations, select_destinations
from kilonova.cells.cell_databases import Cell
from kilonova.clients.placement import ProviderNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import lookup
from kilonova.compute.servers.migration_setup import Move
from kilonova.conductor.reconcilers import leak_evidence
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers
from kilonova.conductor.reconcilers.single_checks import isolate, report_failure
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import Server
from kilonova.core.server_location import Location
from kilonova.db.queries import build_requests, migrations, reconciliation
from kilonova.db.queries import leak_evidence as evidence_queries
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.reconciliation import IdleServerRow
from kilonova.workflows.moves.allocations import assign

LOG = logging.getLogger(__name__)

_PAUSE_S = 0.005  # between calls, so that ten thousand of them do not slow down Placement
_SERVER_CLASSES = ("VCPU", "MEMORY_MB")

ProviderAllocations = dict[str, dict[str, Any]]
"""Resources by provider and consumer."""


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each allocation without a server, and each server without allocations."""
    for cell in api.cells:
        yield from _find_unclaimed_originals(api, cell)
        after = 0
        while True:
            with cell.database.read() as connection:
                batch = reconciliation.list_node_page(connection, after)
            if not batch:
                break
            after = batch[-1].id
            held, failures = _fetch_allocations(api, state, [node.uuid for node in batch])
            yield from failures
            with cell.database.read() as connection:
                hosted = reconciliation.list_idle_on_hosts(connection, [node.host for node in batch])
            yield from _find_orphans(api, _get_server_consumers(held) - {server.uuid for server in hosted})
            for server in hosted:
                if server.compute_id in held and server.uuid not in held[server.compute_id]:
                    text = f"Server {server.uuid} held nothing of its host {server.host} in Placement; it is claimed"
                    yield Finding(f"unclaimed {server.uuid}", text, partial(_claim, api, server.uuid))
                elif _has_other_size(api, server, held.get(server.compute_id or "", {}).get(server.uuid)):
                    text = (
                        f"Server {server.uuid} held the resources of another flavor in Placement; its own are claimed"
                    )
                    yield Finding(f"resized {server.uuid}", text, partial(_claim, api, server.uuid))
            if state.pause(0):
                return


def _find_unclaimed_originals(api: ApiContext, cell: Cell) -> Iterator[Finding]:
    """Yield a repair for each unconfirmed resize that holds no room on its source, which a revert needs."""
    with cell.database.read() as connection:
        resizes = [row for row in migrations.list_unfinished(connection) if row.status == "finished" and row.revert]
    for row in resizes:
        yield from isolate(f"Migration {row.uuid}", _check_original(api, cell, row))


def _check_original(api: ApiContext, cell: Cell, migration: Migration) -> Iterator[Finding]:
    source = msgspec.convert(migration.revert, Move).destination
    if source is None or source.compute_id in api.placement.get_allocations(migration.uuid)["allocations"]:
        return
    if hosts.get_node(api, source.host or "") is not None and find_idle_servers(api, [migration.instance_uuid]):
        text = f"Migration {migration.uuid} held nothing of its source {source.host} in Placement; it is claimed"
        yield Finding(f"unclaimed {migration.uuid}", text, partial(_claim_original, api, cell, migration, source))


def _claim_original(api: ApiContext, cell: Cell, migration: Migration, source: Location) -> bool:
    server, spec = _load_spec(api, migration.instance_uuid)
    with cell.database.read() as connection:
        if server is None or spec is None or migrations.get(connection, migration.uuid) != migration:
            return False
    amounts = source.allocations
    if source.compute_id not in amounts:  # the resize began before its server's allocation was corrected
        amounts = {str(source.compute_id): dict(api.resources_of(replace(spec, flavor=source.flavor)))}
    assign(api, server, {migration.uuid: amounts})
    return True


def _has_other_size(api: ApiContext, server: IdleServerRow, allocation: dict[str, Any] | None) -> bool:
    """Return whether a server's allocation has other CPUs or memory than its flavor needs."""
    if allocation is None or _get_size(allocation["resources"]) == (server.vcpus, server.memory_mb):
        return False
    spec = _load_spec(api, server.uuid)[1]  # extra specs can change the amounts
    return spec is not None and _get_size(api.resources_of(spec)) != _get_size(allocation["resources"])


def _get_size(resources: Mapping[str, int]) -> tuple[int, int]:
    return resources.get("VCPU", 0) + resources.get("PCPU", 0), resources.get("MEMORY_MB", 0)


def _load_spec(api: ApiContext, uuid: str) -> tuple[Server | None, RequestSpec | None]:
    """Return a server that has a host, and its request spec with the server's present flavor."""
    spec = build_requests.get_specs(api.cells.api, [uuid]).get(uuid)
    server = next((server for server in lookup.load_from_cells(api, [uuid]) if server.host and server.node), None)
    if server is None or spec is None:
        return None, None
    return server, replace(spec, flavor=msgspec.convert(server.flavor, FlavorSpec))


def _fetch_allocations(
    api: ApiContext, state: ReconcilerState, providers: Iterable[str]
) -> tuple[ProviderAllocations, list[Finding]]:
    """Return the allocations of the providers, and a finding for each that cannot be read."""
    allocations: ProviderAllocations = {}
    failures = []
    for provider in providers:
        if state.pause(_PAUSE_S):
            break
        try:
            allocations[provider] = api.placement.get_provider_allocations(provider)
        except ProviderNotFound:
            continue  # its agent will create it again
        except KilonovaError as error:
            failures.append(report_failure(f"Resource provider {provider}", error))
    return allocations, failures


def _get_server_consumers(held: ProviderAllocations) -> set[str]:
    return {
        consumer
        for consumers in held.values()
        for consumer, row in consumers.items()
        if any(name in row["resources"] for name in _SERVER_CLASSES)
    }


def _find_orphans(api: ApiContext, consumers: set[str]) -> Iterator[Finding]:
    orphans = _filter_orphaned(api, consumers)
    unknown = _find_unknown(api, orphans) if orphans else set()
    for consumer_id in orphans:
        release = partial(_release, api, consumer_id)
        if consumer_id in unknown:
            text = f"Consumer {consumer_id} is no server or migration in any cell. Repair: release its allocations"
            yield Finding(f"unknown {consumer_id}", text, release, unproven=True, affects=consumer_id)
        else:
            yield Finding(
                f"orphan {consumer_id}",
                f"The allocations of {consumer_id}, which is no server on a host, are released",
                release,
            )


def _find_unknown(api: ApiContext, consumers: list[str]) -> set[str]:
    """Return the Placement consumers that are neither a server nor a migration in any cell.

    Servers that were deleted before they had a cell are not returned.
    """
    unknown = {uuid for uuid, row in find_idle_servers(api, consumers).items() if row is None}
    for cell in api.cells.list_all():
        with cell.database.read() as connection:
            unknown -= evidence_queries.find_migrations(connection, sorted(unknown))
    if not unknown:
        return unknown
    with api.cells.api.read() as connection:
        requested = evidence_queries.find_in_failed_boots(connection, unknown)
    return unknown - (requested - leak_evidence.filter_mapped(api, requested))


def _filter_orphaned(api: ApiContext, consumers: set[str]) -> list[str]:
    orphans = [
        uuid for uuid, row in find_idle_servers(api, consumers).items() if row is None or row.deleted or not row.host
    ]
    for cell in api.cells.list_all():
        with cell.database.read() as connection:
            moves = reconciliation.find_active_migrations(connection, orphans)
        orphans = [uuid for uuid in orphans if uuid not in moves]
    return orphans


def _release(api: ApiContext, consumer: str) -> bool:
    return bool(_filter_orphaned(api, {consumer})) and api.placement.delete_allocations(consumer)


def _claim(api: ApiContext, uuid: str) -> bool:
    """Have the scheduler claim a server's resources on the host that it is already on."""
    server, spec = _load_spec(api, uuid)
    if server is None or spec is None or uuid not in find_idle_servers(api, [uuid]):
        return False
    pinned_spec = replace(
        spec,
        num_instances=1,
        force_hosts=(server.host,),
        force_nodes=(server.node,),
        requested_destination=None,
        availability_zone=None,
        ignore_hosts=(),
        scheduler_hints={},
        group=None,
    )
    try:
        api.placement.delete_allocations(uuid)  # it may have allocations on another host
        api.bus.call(select_destinations, SelectDestinations(pinned_spec, (uuid,), alternates=False, placed=True))
    except KilonovaError as error:
        LOG.warning("Server %s has no allocation on its host %s in Placement: %s", uuid, server.host, error.text)
        return False
    return True
