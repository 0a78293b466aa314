"""Placement's allocation candidates response, indexed by resource provider.

The response may name every host, so only the provider uuids of its allocation requests are decoded.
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
    """The part of an allocation request that maps request groups to providers."""

    mappings: dict[str, list[str]] = {}


_decode_providers = msgspec.json.Decoder(_Providers).decode
_decode_mappings = msgspec.json.Decoder(_Mappings).decode


class Candidates:
    """Allocation requests by provider, and usages of the root providers, in the order of Placement's response."""

    def __init__(self, response: placement.Candidates, *, keep_all: bool = False) -> None:
        """Index a response by provider.

        keep_all: store every allocation request of a provider, not only the first, because they allocate different
        devices.
        """
        self._first: dict[str, msgspec.Raw] = {
            uuid: request
            for request in reversed(response.allocation_requests)  # later entries overwrite, so the first one stays
            for uuid in _decode_providers(request).allocations
        }
        self._all: dict[str, list[msgspec.Raw]] = {}
        if keep_all:
            for request in response.allocation_requests:
                for uuid in _decode_providers(request).allocations:
                    self._all.setdefault(uuid, []).append(request)
        self._summaries = response.provider_summaries
        self.usages: Mapping[str, Mapping[str, ProviderUsage]] = {
            uuid: summary.resources
            for uuid, summary in response.provider_summaries.items()
            if summary.root_provider_uuid in (uuid, None)
        }

    def with_changes(self, changed: Iterable[str], newer: Candidates) -> Candidates:
        """Return a copy of the candidates in which some provider trees are updated.

        changed: the root providers of those trees.
        newer: the candidates that hold their new data.
        """
        merged = copy(self)
        requests, usages = dict(self._first), dict(self.usages)
        for root in changed:
            requests.pop(root, None)
            usages.pop(root, None)
        merged._first = requests | newer._first
        merged._summaries = {**self._summaries, **newer._summaries}
        merged.usages = {**usages, **newer.usages}
        return merged

    def get_usage(self, provider: str) -> Mapping[str, ProviderUsage]:
        """Return a root or nested provider's usage by resource class; empty if the response does not list it."""
        summary = self._summaries.get(provider)
        return {} if summary is None else summary.resources

    def __contains__(self, provider: str) -> bool:
        """Return whether some allocation request allocates from this provider."""
        return provider in self._first

    def get_allocation_request(self, provider: str, number: int = 0) -> str:
        """Return the provider's allocation request at index `number` as JSON. Raises KeyError for unknown providers."""
        return bytes(self._all[provider][number] if number else self._first[provider]).decode()

    def list_mappings(self, provider: str) -> list[Mapping[str, list[str]]]:
        """Return the mapping from request group to providers for each allocation request of the provider.

        Empty unless the object was created with `keep_all`, which stores all allocation requests.
        """
        return [_decode_mappings(request).mappings for request in self._all.get(provider, ())]
