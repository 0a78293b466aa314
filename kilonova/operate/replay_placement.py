"""An in-memory stand-in for Placement, used when recorded scheduling requests are replayed offline.

It has one resource provider per host, and supports VCPU, PCPU (counted as VCPU), MEMORY_MB, DISK_GB, traits,
aggregates, in_tree and limit. The recorded data has no reserved amounts and no nested or sharing providers, so the host
itself serves all groups of a request.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final
from urllib.parse import parse_qsl

from kilonova.clients.placement import AllocationRefused, Candidates, read_candidates
from kilonova.core import json
from kilonova.db.queries.host_states import AggregateRow, HostRow

CLASSES: Final = ("VCPU", "MEMORY_MB", "DISK_GB")
_COUNTED_AS: Final = {"PCPU": "VCPU"}


class ReplayPlacement:
    """An in-memory stand-in for the Placement client, with the methods that the scheduler calls.

    capacity, used: amounts by provider UUID and resource class.
    """

    def __init__(
        self, hosts: Iterable[HostRow], aggregates: Iterable[AggregateRow], traits: Mapping[str, Iterable[str]]
    ) -> None:
        self.capacity: dict[str, dict[str, int]] = {}
        self.used: dict[str, dict[str, int]] = {}
        self._aggregates: dict[str, frozenset[str]] = {}
        groups = list(aggregates)
        for row in hosts:
            self.capacity[row.uuid] = {
                "VCPU": int(row.vcpus * row.cpu_allocation_ratio),
                "MEMORY_MB": int(row.memory_mb * row.ram_allocation_ratio),
                "DISK_GB": int(row.local_gb * row.disk_allocation_ratio),
            }
            self.used[row.uuid] = {
                "VCPU": row.vcpus_used,
                "MEMORY_MB": row.memory_mb_used,
                "DISK_GB": row.local_gb_used,
            }
            self._aggregates[row.uuid] = frozenset(group.uuid for group in groups if row.host in group.hosts)
        self._traits = {trait: frozenset(uuids) for trait, uuids in traits.items()}
        self._allocations: dict[str, dict[str, Any]] = {}

    def get_allocation_candidates(self, query: str, version: str = "1.36") -> Candidates | None:
        """Return the hosts with enough free resources as allocation candidates, in their recorded order."""
        parameters = parse_qsl(query)
        requested = _parse_amounts(parameters)
        limit = next((int(value) for name, value in parameters if name == "limit"), len(self.capacity))
        providers: list[str] = []
        for uuid in self._filter_providers(parameters):
            if self._fits(uuid, requested):
                providers.append(uuid)
                if len(providers) >= limit:
                    break
        requests = [{"allocations": {uuid: {"resources": requested}}, "mappings": {"": [uuid]}} for uuid in providers]
        return read_candidates(
            json.dumps(
                {
                    "allocation_requests": requests,
                    "provider_summaries": {uuid: self._build_summary(uuid) for uuid in providers},
                }
            )
        )

    def _filter_providers(self, parameters: list[tuple[str, str]]) -> list[str]:
        allowed = list(self.capacity)
        for name, value in parameters:
            if name.startswith("in_tree"):
                allowed = [uuid for uuid in allowed if uuid == value]
            elif name.startswith("member_of"):
                uuids = frozenset(value.lstrip("!").removeprefix("in:").split(","))
                forbidden = value.startswith("!")
                allowed = [uuid for uuid in allowed if bool(uuids & self._aggregates[uuid]) != forbidden]
            elif name.startswith(("required", "root_required")):
                for trait in value.split(","):
                    with_trait = self._traits.get(trait.lstrip("!"), frozenset())
                    allowed = [uuid for uuid in allowed if (uuid in with_trait) != trait.startswith("!")]
        return allowed

    def _fits(self, uuid: str, requested: Mapping[str, int]) -> bool:
        capacity, used = self.capacity[uuid], self.used[uuid]
        return all(amount <= capacity.get(name, 0) - used.get(name, 0) for name, amount in requested.items())

    def _build_summary(self, uuid: str) -> dict[str, Any]:
        resources = {
            name: {"capacity": total, "used": self.used[uuid].get(name, 0)}
            for name, total in self.capacity[uuid].items()
        }
        return {"resources": resources, "parent_provider_uuid": None, "root_provider_uuid": uuid}

    def claim(
        self,
        consumer: str,
        allocation_request: dict[str, Any],
        project_id: str,
        user_id: str,
        *,
        generation: int | None = None,
        version: str = "1.36",
        merge: bool = False,
    ) -> bool:
        """Allocate the requested resources to a consumer. Return False if the host lacks capacity."""
        return self._allocate(consumer, allocation_request)

    def post_allocations(self, body: dict[str, Any], version: str = "1.36") -> None:
        """Write the allocations of several consumers atomically. Raises AllocationRefused if any does not fit."""
        allocated: list[str] = []
        for consumer, request in body.items():
            if not self._allocate(consumer, request):
                for earlier in allocated:
                    self._release(earlier)
                raise AllocationRefused(consumer=consumer, reason="there is no room")
            allocated.append(consumer)

    def get_allocations(self, consumer: str) -> dict[str, Any]:
        """Return the allocations of a server."""
        return {"allocations": self._allocations.get(consumer, {}).get("allocations", {})}

    def put_allocations(
        self,
        consumer: str,
        allocations: dict[str, Any],
        project_id: str,
        user_id: str,
        *,
        generation: int | None,
        version: str = "1.36",
    ) -> None:
        """Delete a consumer's allocations, ignoring `allocations`.

        The scheduler calls this only to roll back a claim, and in a replay a server has no earlier allocations to
        restore.
        """
        self._release(consumer)

    def delete_allocations(self, consumer: str) -> bool:
        """Delete the allocations of a server; False if it had none."""
        return self._release(consumer)

    def _allocate(self, consumer: str, request: dict[str, Any]) -> bool:
        ((uuid, part),) = request["allocations"].items()
        if not self._fits(uuid, part["resources"]):
            return False
        self._add(uuid, part["resources"], 1)
        self._allocations[consumer] = request
        return True

    def _release(self, consumer: str) -> bool:
        removed = self._allocations.pop(consumer, None)
        for uuid, part in (removed or {"allocations": {}})["allocations"].items():
            self._add(uuid, part["resources"], -1)
        return removed is not None

    def _add(self, uuid: str, resources: Mapping[str, int], sign: int) -> None:
        for name, amount in resources.items():
            self.used[uuid][name] = self.used[uuid].get(name, 0) + sign * amount


def _parse_amounts(parameters: list[tuple[str, str]]) -> dict[str, int]:
    """Return the requested amounts by class, summed over all request groups."""
    amounts: dict[str, int] = {}
    for name, value in parameters:
        if name.startswith("resources"):
            for part in value.split(","):
                resource, _, amount = part.partition(":")
                resource = _COUNTED_AS.get(resource, resource)
                amounts[resource] = amounts.get(resource, 0) + int(amount)
    return amounts
