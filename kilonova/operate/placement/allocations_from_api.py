"""Reads all allocations through Placement's API, for an audit on a host that has no access to Placement's database."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from datetime import timedelta
from typing import Final

from kilonova.clients.aggregates import HttpAggregates
from kilonova.clients.placement import HttpPlacement, ProviderNotFound
from kilonova.clients.rest import RestClient
from kilonova.core.errors import Conflict
from kilonova.operate.placement.allocations_by_host import SHARING, Amount, ConsumerAllocations

_TYPES_SINCE: Final = "1.38"


class RegionsDiffer(Conflict):
    code = "regions_differ"
    message = "Placement has none of the Compute API's hosts: choose one region with [placement] region_name."


def require_same_region(providers: Collection[str], compute: RestClient) -> None:
    """Raise RegionsDiffer if no provider is a host of the Compute API: all their allocations would look orphaned."""
    if providers and HttpAggregates(compute).get_hosts_by_node().keys().isdisjoint(providers):
        raise RegionsDiffer


def iter_pages(rest: RestClient, compute: RestClient) -> Iterator[list[ConsumerAllocations]]:
    """Yield all consumers that have allocations, by provider. The API does not show their age, so all count as old.

    Raises RegionsDiffer.
    """
    placement = HttpPlacement(rest)
    providers = {row["uuid"]: row for row in placement.list_providers()}
    require_same_region(providers, compute)
    roots = {uuid: providers[row["root_provider_uuid"]]["name"] for uuid, row in providers.items()}
    sharing = {row["uuid"] for row in placement.list_providers(required=SHARING)}
    seen: set[str] = set()
    for provider in providers:
        try:
            consumers = placement.get_provider_allocations(provider).keys() - seen
        except ProviderNotFound:
            continue
        seen |= consumers
        yield [found for consumer in sorted(consumers) if (found := _read_consumer(rest, consumer, roots, sharing))]


def _read_consumer(
    rest: RestClient, consumer: str, roots: dict[str, str], sharing: set[str]
) -> ConsumerAllocations | None:
    body = rest.get(f"/allocations/{consumer}", version=_TYPES_SINCE)
    amounts = tuple(
        Amount(provider, roots.get(provider, provider), provider in sharing, name, used)
        for provider, row in body["allocations"].items()
        for name, used in row["resources"].items()
    )
    if not amounts:
        return None
    kind = None if body["consumer_type"] == "unknown" else body["consumer_type"]
    owner = body["project_id"], body["user_id"]
    return ConsumerAllocations(consumer, kind, body["consumer_generation"], *owner, timedelta.max, amounts)
