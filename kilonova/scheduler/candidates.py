"""Allocation candidates by resource provider, and the usage of the root providers.

Placement's answer may name every host, so only the provider uuids of its allocation requests are decoded.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from copy import copy

import msgspec

from kilonova.clients import placement
from kilonova.clients.placement import ProviderUsage

VERSION = "1.36"
"""Placement microversion of the candidates query; the claim of a candidate uses the same one."""


class _Providers(msgspec.Struct, gc=False):
    """The part of an allocation request that names its providers."""

    allocations: dict[str, msgspec.Raw]


class _Mappings(msgspec.Struct, gc=False):
    """The part of an allocation request that says which providers serve which request group."""

    mappings: dict[str, list[str]] = {}


_providers = msgspec.json.Decoder(_Providers).decode
_mappings = msgspec.json.Decoder(_Mappings).decode


class Candidates:
    """The allocation requests by provider, and the usages of the root providers, in the order of the answer."""

    def __init__(self, answer: placement.Candidates, *, keep_all: bool = False) -> None:
        """keep_all: keep all allocation requests of a provider, because they allocate different devices."""
        self._first: dict[str, msgspec.Raw] = {
            uuid: request
            for request in reversed(answer.allocation_requests)  # later entries overwrite, so the first one stays
            for uuid in _providers(request).allocations
        }
        self._all: dict[str, list[msgspec.Raw]] = {}
        if keep_all:
            for request in answer.allocation_requests:
                for uuid in _providers(request).allocations:
                    self._all.setdefault(uuid, []).append(request)
        self._summaries = answer.provider_summaries
        self.usages: Mapping[str, Mapping[str, ProviderUsage]] = {
            uuid: summary.resources
            for uuid, summary in answer.provider_summaries.items()
            if summary.root_provider_uuid in (uuid, None)
        }

    def updated(self, changed: Iterable[str], newer: Candidates) -> Candidates:
        """The same with the allocation requests and usages of `newer` for the provider trees with these roots."""
        found = copy(self)
        requests, usages = dict(self._first), dict(self.usages)
        for root in changed:
            requests.pop(root, None)
            usages.pop(root, None)
        found._first = requests | newer._first
        found._summaries = {**self._summaries, **newer._summaries}
        found.usages = {**usages, **newer.usages}
        return found

    def usage(self, provider: str) -> Mapping[str, ProviderUsage]:
        """Usage of a provider (root or nested) by resource class; empty when the answer does not name it."""
        summary = self._summaries.get(provider)
        return {} if summary is None else summary.resources

    def __contains__(self, provider: str) -> bool:
        """Return whether some allocation request allocates from this provider."""
        return provider in self._first

    def request(self, provider: str, number: int = 0) -> str:
        """Return the provider's allocation request with this number, as JSON. KeyError without one."""
        return bytes(self._all[provider][number] if number else self._first[provider]).decode()

    def mappings(self, provider: str) -> list[Mapping[str, list[str]]]:
        """Per allocation request of the provider: request group to providers. Empty unless `keep_all` was set."""
        return [_mappings(request).mappings for request in self._all.get(provider, ())]
