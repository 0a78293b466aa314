"""Compute hosts: their cell, node and servers, their aggregates in Placement, and notifications about changes."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence

import msgspec

from kilonova.bus import calls
from kilonova.bus.calls import HostsChanged, RefreshHosts
from kilonova.cells.cell_databases import Cell
from kilonova.clients.placement import ProviderConflict, ProviderNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import NotFound, Unavailable
from kilonova.db.queries import aggregates, compute_nodes, host_workload, hosts
from kilonova.db.queries.compute_nodes import ComputeNode

LOG = logging.getLogger(__name__)

_MAX_ATTEMPTS = 4


class HostNotFound(NotFound):
    """There is no compute host of this name."""

    code, message = "host_not_found", "Compute host {host} could not be found."


class MirrorAggregates(msgspec.Struct, frozen=True):
    """Parameters of the workflow `mirror_aggregates`, which copies a host's aggregate membership to Placement."""

    host: str


class ForgetHost(msgspec.Struct, frozen=True):
    """Parameters of the workflow `forget_host`, which cleans up after a deleted host.

    providers: the UUIDs of the host's resource providers.
    """

    host: str
    providers: tuple[str, ...]


def get_cell(api: ApiContext, host: str) -> Cell:
    """Return the cell that a host is mapped to. Raises HostNotFound."""
    with api.cells.api.read() as connection:
        cell_uuid = hosts.get_cells(connection, [host]).get(host)
    if cell_uuid is None:
        raise HostNotFound(host=host)
    return api.cells.cell(cell_uuid)


def get_node(api: ApiContext, host: str) -> ComputeNode | None:
    """Return the compute node of a host; None until it has one. Raises HostNotFound."""
    with get_cell(api, host).database.read() as connection:
        return next(iter(compute_nodes.list_for_hosts(connection, [host])), None)


def get_agent_uncached(api: ApiContext, host: str) -> hosts.HostAgent | None:
    """Return a host's agent from the database, bypassing the cache in case the host was just forced down."""
    try:
        with get_cell(api, host).database.read() as connection:
            return hosts.find_agent(connection, host, api.settings.service_down_time)
    except HostNotFound:
        return None


def filter_with_servers(api: ApiContext, names: Sequence[str]) -> set[str]:
    """Return the subset of the named hosts that have servers, in any cell."""
    occupied: set[str] = set()
    for cell in api.cells:
        with cell.database.read() as connection:
            occupied |= host_workload.find_hosts_with_servers(connection, names)
    return occupied


def notify_scheduler(api: ApiContext, names: Sequence[str]) -> None:
    """Notify the scheduler that the records of these hosts changed.

    If the message is lost, the scheduler's polling picks up the change within seconds.
    """
    if names:
        try:
            api.bus.cast(calls.hosts_changed, HostsChanged(tuple(names)))
        except Unavailable as error:
            LOG.info("No scheduler was notified of %s changed hosts: %s", len(names), error.text)


def request_report(api: ApiContext, host: str) -> None:
    """Ask a host's agent to send a resource report now.

    From the reply, the agent learns whether the host is disabled, and updates Placement.
    """
    host_agent = api.agent_of(host)
    if host_agent is not None:
        try:
            api.bus.cast(calls.refresh_hosts, RefreshHosts((host,)), to=host_agent.agent)
        except Unavailable as error:
            LOG.info(
                "The agent of host %s could not be asked to report now; waiting for its next periodic report: %s",
                host,
                error.text,
            )


def change_aggregates(api: ApiContext, provider: str, change: Callable[[set[str]], set[str]]) -> None:
    """Change the Placement aggregates of a provider, retrying on a generation conflict.

    Raises ProviderNotFound, and ProviderConflict after four attempts.
    """
    for attempt in range(1, _MAX_ATTEMPTS + 1):
        before, generation = api.placement.get_aggregates(provider)
        after = change(set(before))
        if after == set(before):
            return
        try:
            api.placement.set_aggregates(provider, after, generation)
            return
        except ProviderConflict:
            if attempt == _MAX_ATTEMPTS:
                raise


def mirror_aggregates(api: ApiContext, provider: str, host: str) -> None:
    """Make the Placement aggregates of a host's provider match the host aggregates that the host is in.

    Aggregates that exist in Placement only are left alone. Raises ProviderNotFound, and ProviderConflict after four
    attempts.
    """
    host_aggregates = aggregates.list_all(api.cells.api)
    managed, joined = (
        {aggregate.uuid for aggregate in host_aggregates},
        {aggregate.uuid for aggregate in host_aggregates if host in aggregate.hosts},
    )
    change_aggregates(api, provider, lambda before: before - managed | joined)


def _delete_provider(api: ApiContext, provider: str) -> None:
    """Delete a resource provider, deleting its child providers (such as bandwidth providers) first."""
    try:
        api.placement.delete_provider(provider)
        return
    except ProviderConflict:
        tree = api.placement.list_providers(in_tree=provider)
    parents = {row["uuid"]: row["parent_provider_uuid"] for row in tree}
    while parents:
        leaves = parents.keys() - set(parents.values())
        for leaf in leaves:
            api.placement.delete_provider(leaf)
            del parents[leaf]


def purge_deleted_host(api: ApiContext, cell: str, host: str, providers: Iterable[str]) -> None:
    """Remove a deleted host's resource providers from Placement and its mapping from the API database.

    A provider that cannot be deleted is logged and left in Placement. Does nothing if the host has registered again.
    """
    with api.cells.database(cell).read() as connection:
        if compute_nodes.list_for_hosts(connection, [host]):
            return
    for provider in providers:
        try:
            _delete_provider(api, provider)
        except (ProviderConflict, ProviderNotFound) as error:
            LOG.warning(
                "The resource provider %s of a removed host could not be deleted from Placement: %s",
                provider,
                error.text,
            )
    with api.cells.api.write() as connection:
        hosts.unmap_host(connection, host)
