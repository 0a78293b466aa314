"""Compute hosts: their cell, node and servers, their aggregates in Placement, and notifications about changes."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence

import msgspec

from kilonova.bus import calls
from kilonova.bus.calls import HostsChanged, Refresh
from kilonova.cells.cells import Cell
from kilonova.clients.placement import ProviderConflict, ProviderNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import NotFound, Unavailable
from kilonova.db.queries import aggregates, compute_nodes, host_use, hosts
from kilonova.db.queries.compute_nodes import ComputeNode

LOG = logging.getLogger(__name__)

_MAX_ATTEMPTS = 4


class HostNotFound(NotFound):
    """There is no compute host of this name."""

    code, message = "host_not_found", "Compute host {host} could not be found."


class MirrorAggregates(msgspec.Struct, frozen=True):
    """Parameters of the workflow `mirror_aggregates`."""

    host: str


class ForgetHost(msgspec.Struct, frozen=True):
    """Parameters of the workflow `forget_host`. providers: uuids of the host's resource providers."""

    host: str
    providers: tuple[str, ...]


def cell_of(api: ApiContext, host: str) -> Cell:
    """Return the cell that a host is mapped to. Raises HostNotFound."""
    with api.cells.api.read() as connection:
        found = hosts.cells_of(connection, [host]).get(host)
    if found is None:
        raise HostNotFound(host=host)
    return api.cells.cell(found)


def node_of(api: ApiContext, host: str) -> ComputeNode | None:
    """Return the compute node of a host; None until it has one. Raises HostNotFound."""
    with cell_of(api, host).database.read() as connection:
        return next(iter(compute_nodes.nodes_of(connection, [host])), None)


def agent_now(api: ApiContext, host: str) -> hosts.ServedBy | None:
    """Return the agent of a host, read anew, because an administrator may have forced the host down a moment ago."""
    try:
        with cell_of(api, host).database.read() as connection:
            return hosts.agent_of(connection, host, api.settings.service_down_time)
    except HostNotFound:
        return None


def with_servers(api: ApiContext, names: Sequence[str]) -> set[str]:
    """Return the hosts among these that have servers, in any cell."""
    found: set[str] = set()
    for cell in api.cells:
        with cell.database.read() as connection:
            found |= host_use.busy_hosts(connection, names)
    return found


def notify_scheduler(api: ApiContext, names: Sequence[str]) -> None:
    """Notify the scheduler that rows of these hosts changed.

    If the message is lost, it reads them itself within seconds.
    """
    if names:
        try:
            api.bus.cast(calls.hosts_changed, HostsChanged(tuple(names)))
        except Unavailable as error:
            LOG.info("No scheduler was notified of %s changed hosts: %s", len(names), error.text)


def request_report(api: ApiContext, host: str) -> None:
    """Have the agent of a host report at once: it learns whether the host is disabled and updates Placement."""
    served = api.agent_of(host)
    if served is not None:
        try:
            api.bus.cast(calls.refresh_hosts, Refresh((host,)), to=served.agent)
        except Unavailable as error:
            LOG.info(
                "The agent of host %s could not be asked to report now; its next regular report will do: %s",
                host,
                error.text,
            )


def change_aggregates(api: ApiContext, provider: str, change: Callable[[set[str]], set[str]]) -> None:
    """Change the Placement aggregates of a provider. Repeats the change when somebody else changes them meanwhile.

    Raises ProviderNotFound, and ProviderConflict after four attempts.
    """
    for attempt in range(1, _MAX_ATTEMPTS + 1):
        before, generation = api.placement.aggregates(provider)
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
    known = aggregates.every(api.cells.api)
    ours, joined = {one.uuid for one in known}, {one.uuid for one in known if host in one.hosts}
    change_aggregates(api, provider, lambda before: before - ours | joined)


def _delete_provider(api: ApiContext, provider: str) -> None:
    """Delete a provider. If others are below it, such as those for its bandwidth, they go first."""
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


def forget(api: ApiContext, cell: str, host: str, providers: Iterable[str]) -> None:
    """Remove a host that was deleted from its cell from Placement and from the API database.

    A provider that cannot be deleted is logged and left in Placement. Does nothing if the host has come back.
    """
    with api.cells.database(cell).read() as connection:
        if compute_nodes.nodes_of(connection, [host]):
            return
    for provider in providers:
        try:
            _delete_provider(api, provider)
        except (ProviderConflict, ProviderNotFound) as error:
            LOG.warning("The resource provider %s of a removed host stays in placement: %s", provider, error.text)
    with api.cells.api.write() as connection:
        hosts.unmap_host(connection, host)
