"""Dry runs of scheduling decisions: the normal pipeline, with a Placement client that keeps claims in memory."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from kilonova.clients.placement import AllocationRefused
from kilonova.clients.placement import Candidates as Answer
from kilonova.core.errors import KilonovaError
from kilonova.scheduler import pipeline
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.decision_trace import Trace, record_failure
from kilonova.scheduler.host_selector import Selections
from kilonova.scheduler.host_state import HostActivity
from kilonova.scheduler.pipeline_components import Pipeline, ignore_group_hosts
from kilonova.scheduler.request import Request

VERSION = "1.36"


class DryRunPlacement:
    """A Placement client for dry runs: queries go to Placement, but claims are only tracked in memory."""

    def __init__(self, client: PlacementClient) -> None:
        self._client = client
        self._free: dict[tuple[str, str], int] = {}  # (provider, resource class) to free amount
        self.responses: list[Answer] = []

    def get_allocation_candidates(self, query: str, version: str = VERSION) -> Answer | None:
        """Query Placement and record the free amounts in its response."""
        response = self._client.get_allocation_candidates(query, version)
        if response is not None:
            self.responses.append(response)
            for uuid, summary in response.provider_summaries.items():
                for name, usage in summary.resources.items():
                    self._free.setdefault((uuid, name), usage.capacity - usage.used)
        return response

    def claim(
        self,
        consumer: str,
        allocation_request: dict[str, Any],
        project_id: str,
        user_id: str,
        *,
        generation: int | None = None,
        version: str = VERSION,
        merge: bool = False,
    ) -> bool:
        """Subtract the allocation request from the free amounts; return False if it does not fit."""
        return self.take(get_amounts(allocation_request))

    def post_allocations(self, body: dict[str, Any], version: str = VERSION) -> None:
        """Subtract the allocations of several servers atomically. Raises AllocationRefused if they do not fit."""
        requested: Counter[tuple[str, str]] = Counter()
        for allocation_request in body.values():
            requested.update(get_amounts(allocation_request))
        if not self.take(requested):
            raise AllocationRefused(consumer=", ".join(body), reason="there is no room for all of them")

    def get_allocations(self, consumer: str) -> dict[str, Any]:
        """Return empty allocations, because a simulated server has none."""
        return {"allocations": {}}

    def put_allocations(
        self,
        consumer: str,
        allocations: dict[str, Any],
        project_id: str,
        user_id: str,
        *,
        generation: int | None,
        version: str = VERSION,
    ) -> None:
        """Do nothing: a simulated server has no allocations to restore."""

    def take(self, requested: Mapping[tuple[str, str], int]) -> bool:
        """Subtract the requested amounts from the simulated free capacity if all fit; return whether they did."""
        if self.find_exhausted(requested):
            return False
        for key, amount in requested.items():
            self._free[key] -= amount
        return True

    def take_all(self, requested: Mapping[tuple[str, str], int]) -> int:
        """Subtract the requested amounts from the simulated free capacity as often as they fit; return that count."""
        times = max(0, min(self._free.get(key, 0) // amount for key, amount in requested.items()))
        if times:
            self.take({key: times * amount for key, amount in requested.items()})
        return times

    def delete_allocations(self, consumer: str) -> bool:
        """Do nothing: simulated claims are discarded with this object."""
        return True

    def find_exhausted(self, requested: Mapping[tuple[str, str], int]) -> list[str]:
        """Return the resource classes with less free capacity than requested, the scarcest first."""
        short = [key for key, amount in requested.items() if self._free.get(key, 0) < amount]
        return [name for _, name in sorted(short, key=lambda key: self._free.get(key, 0) / requested[key])]


def get_amounts(allocation_request: dict[str, Any]) -> dict[tuple[str, str], int]:
    """Return the amounts of an allocation request by provider and resource class."""
    return {
        (uuid, name): amount
        for uuid, part in allocation_request["allocations"].items()
        for name, amount in part["resources"].items()
    }


def simulate(
    live: Pipeline, make_request: Callable[[], Request], activity: Callable[[], HostActivity], trace: Trace
) -> None:
    """Run a scheduling decision without side effects, and record its result or error in the trace."""

    def select(all_hosts: bool) -> Selections:
        dry = replace(live, client=DryRunPlacement(live.client), take_group_hosts=ignore_group_hosts, lists=None)
        with trace.timed("request"):
            request = make_request()
        return pipeline.select_destinations(dry, request, trace.servers, activity(), trace, all_hosts=all_hosts)

    try:
        pipeline.retry_with_all_hosts(select, trace)
    except KilonovaError as error:
        record_failure(trace, error)
