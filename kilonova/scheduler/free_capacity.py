"""Tracks free provider capacity while hosts are chosen for a batch of servers that is claimed in one call."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from kilonova.clients.placement import ProviderUsage


class _ProviderAllocation(msgspec.Struct, gc=False):
    resources: dict[str, int]


class _AllocationRequest(msgspec.Struct, gc=False):
    allocations: dict[str, _ProviderAllocation]


_decode_request = msgspec.json.Decoder(_AllocationRequest).decode


class FreeAmounts:
    """The free capacity by provider and resource class that remains while hosts are chosen for a batch of servers.

    usage: a function that returns a provider's usage by resource class. An omitted class counts as unlimited, because
    Placement checks that class at claim time.
    """

    def __init__(self, usage: Callable[[str], Mapping[str, ProviderUsage]]) -> None:
        self._usage = usage
        self._reserved: dict[tuple[str, str], int] = {}
        self._parsed: dict[str, list[tuple[tuple[str, str], int]]] = {}  # by the JSON of an allocation request

    def reserve(self, request: str) -> bool:
        """Reserve the amounts of an allocation request (JSON) if all are free; return whether they were."""
        amounts = self._parsed.get(request)
        if amounts is None:
            amounts = self._parsed[request] = [
                ((uuid, name), amount)
                for uuid, part in _decode_request(request).allocations.items()
                for name, amount in part.resources.items()
            ]
        if not all(self._fits(key, amount) for key, amount in amounts):
            return False
        for key, amount in amounts:
            self._reserved[key] = self._reserved.get(key, 0) + amount
        return True

    def _fits(self, key: tuple[str, str], amount: int) -> bool:
        usage = self._usage(key[0]).get(key[1])
        return usage is None or usage.used + self._reserved.get(key, 0) + amount <= usage.capacity
