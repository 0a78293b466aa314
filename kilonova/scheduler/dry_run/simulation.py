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
from kilonova.scheduler.host_state import HostActivity
from kilonova.scheduler.parts import Pipeline, ignore_group_hosts
from kilonova.scheduler.request import Request
from kilonova.scheduler.trace import Trace, record_failure

VERSION = "1.36"


class DryRunPlacement:
    """A Placement client that passes on queries and only subtracts claims from the free amounts of their answers."""

    def __init__(self, client: PlacementClient) -> None:
        self._client = client
        self._free: dict[tuple[str, str], int] = {}  # (provider, resource class) to free amount
        self.answers: list[Answer] = []

    def allocation_candidates(self, query: str, version: str = VERSION) -> Answer | None:
        """Placement's answer, whose free amounts are remembered."""
        answer = self._client.allocation_candidates(query, version)
        if answer is not None:
            self.answers.append(answer)
            for uuid, summary in answer.provider_summaries.items():
                for name, usage in summary.resources.items():
                    self._free.setdefault((uuid, name), usage.capacity - usage.used)
        return answer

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
        """Subtract the amounts of the allocation request; False when they are not free."""
        return self.take(amounts(allocation_request))

    def post_allocations(self, body: dict[str, Any], version: str = VERSION) -> None:
        """Subtract the amounts for several servers, all or none. AllocationRefused."""
        wanted: Counter[tuple[str, str]] = Counter()
        for allocation_request in body.values():
            wanted.update(amounts(allocation_request))
        if not self.take(wanted):
            raise AllocationRefused(consumer=", ".join(body), reason="there is no room for all of them")

    def allocations(self, consumer: str) -> dict[str, Any]:
        """Nothing: a simulated server has no allocations."""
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
        """Does nothing: a simulated server has no allocations to restore."""

    def take(self, wanted: Mapping[tuple[str, str], int]) -> bool:
        """Subtract these amounts, by provider and resource class, if all of them are free; False otherwise."""
        if self.exhausted(wanted):
            return False
        for key, amount in wanted.items():
            self._free[key] -= amount
        return True

    def take_all(self, wanted: Mapping[tuple[str, str], int]) -> int:
        """Subtract these amounts as many times as they are free. Returns that number."""
        times = max(0, min(self._free.get(key, 0) // amount for key, amount in wanted.items()))
        if times:
            self.take({key: times * amount for key, amount in wanted.items()})
        return times

    def delete_allocations(self, consumer: str) -> bool:
        """Does nothing: the dry run ends with this object."""
        return True

    def exhausted(self, wanted: Mapping[tuple[str, str], int]) -> list[str]:
        """Return the resource classes with less free than these amounts, the scarcest first."""
        short = [key for key, amount in wanted.items() if self._free.get(key, 0) < amount]
        return [name for _, name in sorted(short, key=lambda key: self._free.get(key, 0) / wanted[key])]


def amounts(allocation_request: dict[str, Any]) -> dict[tuple[str, str], int]:
    """Return the amounts of an allocation request by provider and resource class."""
    return {
        (uuid, name): amount
        for uuid, part in allocation_request["allocations"].items()
        for name, amount in part["resources"].items()
    }


def simulate(
    live: Pipeline, make_request: Callable[[], Request], activity: Callable[[], HostActivity], trace: Trace
) -> None:
    """Make a decision for the trace's servers without effects. The trace gets the result, or the error."""
    dry = replace(live, client=DryRunPlacement(live.client), take_group_hosts=ignore_group_hosts, lists=None)
    try:
        with trace.timed("request"):
            request = make_request()
        pipeline.select_destinations(dry, request, trace.servers, activity(), trace)
    except KilonovaError as error:
        record_failure(trace, error)
