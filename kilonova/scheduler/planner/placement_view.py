"""Placement as one plan sees it: each query is sent once, and its allocation requests are indexed by host."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, urlencode

import msgspec

from kilonova.clients.placement import Candidates, ProviderUsage
from kilonova.scheduler.candidates import VERSION
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.dry_run.simulation import DryRunPlacement

Inventory = tuple[str, str]
"""A resource provider and a resource class."""

_PROBED_CLASSES: Final = ("MEMORY_MB", "VCPU", "DISK_GB")
_HOST_CONSTRAINTS: Final = frozenset({"required", "member_of", "root_required", "in_tree"})


class Claim(NamedTuple):
    """An allocation request: its amounts, and the providers of each request group."""

    amounts: tuple[tuple[Inventory, int], ...]
    mappings: Mapping[str, list[str]]


class _Allocation(msgspec.Struct, gc=False):
    resources: dict[str, int]


class _AllocationRequest(msgspec.Struct, gc=False):
    allocations: dict[str, _Allocation]
    mappings: dict[str, list[str]] = {}


_decode_request = msgspec.json.Decoder(_AllocationRequest).decode


class PlacementView(DryRunPlacement):
    """A Placement client that keeps its responses.

    free: the free amount of each inventory, which the plan changes.
    usages: the usage of each root provider before the plan.
    roots: the root of each provider.
    """

    def __init__(self, client: PlacementClient) -> None:
        super().__init__(client)
        self.free = self._free
        self.usages: dict[str, Mapping[str, ProviderUsage]] = {}
        self.roots: dict[str, str] = {}
        self._by_query: dict[str, Candidates | None] = {}
        self._claims: dict[tuple[int, ...], dict[str, list[Claim]]] = {}
        self.find_hosts([])

    def get_allocation_candidates(self, query: str, version: str = VERSION) -> Candidates | None:
        """Return Placement's response to the first such query, and append it to `responses`."""
        if query in self._by_query:
            if (response := self._by_query[query]) is not None:
                self.responses.append(response)
            return response
        response = self._by_query[query] = super().get_allocation_candidates(query, version)
        for uuid, summary in response.provider_summaries.items() if response is not None else ():
            if self.roots.setdefault(uuid, summary.root_provider_uuid or uuid) == uuid:
                self.usages.setdefault(uuid, summary.resources)
        return response

    def take_claims(self) -> dict[str, list[Claim]]:
        """Return the allocation requests in `responses` by root provider, and clear that list."""
        key = tuple(map(id, self.responses))
        if key not in self._claims:
            by_root = self._claims[key] = {}
            for raw in (raw for response in self.responses for raw in response.allocation_requests):
                request = _decode_request(raw)
                parts = request.allocations.items()
                amounts = tuple(((uuid, name), n) for uuid, part in parts for name, n in part.resources.items())
                for root in {self.roots[uuid] for uuid in request.allocations}:
                    by_root.setdefault(root, []).append(Claim(amounts, request.mappings))
        self.responses.clear()
        return self._claims[key]

    def find_hosts(self, constraints: list[tuple[str, str]]) -> set[str]:
        """Return the root providers that meet these query parameters and have any free memory, CPU or disk."""
        found: set[str] = set()
        for name in _PROBED_CLASSES:
            response = self.get_allocation_candidates(urlencode([*constraints, ("resources", f"{name}:1")]))
            found.update(response.provider_summaries if response is not None else ())
        self.responses.clear()
        return found & self.usages.keys()

    def build_claims_on_full_hosts(self, query: str) -> dict[str, list[Claim]]:
        """Return an allocation request for each host that a query omits only because the host is too full.

        Such a host can have room once a plan has moved servers off it. This finds only root providers that have all
        the resources themselves, and nothing for a query with several request groups.
        """
        parameters = [pair for pair in parse_qsl(query) if pair[0] != "limit"]
        constraints = [pair for pair in parameters if pair[0] in _HOST_CONSTRAINTS]
        others = [pair for pair in parameters if pair[0] not in _HOST_CONSTRAINTS]
        if [name for name, _ in others] != ["resources"]:
            return {}
        wanted = [(name, int(amount)) for name, amount in (part.split(":") for part in others[0][1].split(","))]
        return {
            uuid: [Claim(tuple(((uuid, name), amount) for name, amount in wanted), {})]
            for uuid in self.find_hosts(constraints)
            if all(name in (usage := self.usages[uuid]) and amount <= usage[name].capacity for name, amount in wanted)
            and any(usage[name].used + amount > usage[name].capacity for name, amount in wanted)
        }
