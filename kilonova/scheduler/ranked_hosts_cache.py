"""An LRU cache of host lists, which lets identical scheduling requests reuse filter and weigher results.

Two requests share a cache key if they produce the same Placement query and the filters and weighers cannot distinguish
them. Requests that name hosts, servers or devices, or that have a server group, are not cached, because few of them are
identical.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Collection
from typing import Protocol

import msgspec
from msgspec.structs import replace

from kilonova.clients.placement import Candidates
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import ImageSpec, RequestSpec
from kilonova.scheduler import registry
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.guest_features import pins_all_cpus
from kilonova.scheduler.plugins import Filter, Weigher
from kilonova.scheduler.ranked_hosts import MAX_AGE, HostList
from kilonova.scheduler.related_hosts import RELATING_HINTS
from kilonova.scheduler.request import Request
from kilonova.scheduler.topology import requested_hardware

MAX_LISTS = 64
MAX_HOSTS = 50_000
"""Maximum number of hosts in all lists together, which take about 1.5 kB each. A single list may have more."""

CacheKey = tuple[str, bytes, frozenset[str], frozenset[str]]
"""The query to Placement, the encoded parts of the request spec that filters and weighers read, and the project's tags
and zones.
"""

IGNORED_FIELDS = {"user_id": "", "num_instances": 1, "security_groups": (), "requested_networks": ()}
"""Fields of a request spec that no built-in filter or weigher reads, with the values that replace them. Of the image
they read only the properties.
"""
PROJECT_FILTERS = frozenset({"AggregateMultiTenancyIsolation", "NectarAggregateMultiTenancyIsolation"})
IMAGE_ID_FILTERS = frozenset({"IsolatedHostsFilter"})
"""The exceptions: built-in filters that read the request's project, or the image's id."""

_encode = msgspec.msgpack.Encoder(order="deterministic").encode


class IncrementalPlacementClient(PlacementClient, Protocol):
    """A Placement client that can fetch the changes since an earlier response; see `clients.placement`."""

    def get_candidate_changes(self, query: str, since: int | None, version: str = ...) -> Candidates | None: ...


class HostListCache:
    """A thread-safe LRU cache of host lists.

    plugins: the enabled filters and weighers.
    """

    def __init__(self, client: IncrementalPlacementClient, plugins: Collection[Filter | Weigher]) -> None:
        names = {row.name for row in plugins}
        self.client = client
        built_in = (*registry.FILTERS.values(), *registry.WEIGHERS.values())
        self._built_in = all(row in built_in for row in plugins)  # a changed copy may have kept the name
        self._by_project, self._by_image = bool(names & PROJECT_FILTERS), bool(names & IMAGE_ID_FILTERS)
        self._lock = threading.Lock()
        self._lists: OrderedDict[CacheKey, HostList] = OrderedDict()

    def build_key(self, query: str, request: Request) -> CacheKey:
        """Return the cache key of a request.

        query: the request's allocation candidates query.
        """
        spec, context = request.spec, request.around
        if self._built_in:
            image = ImageSpec(id=spec.image.id if self._by_image else None, properties=spec.image.properties)
            project = spec.project_id if self._by_project else ""
            spec = replace(spec, **IGNORED_FIELDS, project_id=project, image=image)
        return query, _encode(spec), context.project_tags, context.compute_zones

    def get(self, key: CacheKey) -> HostList | None:
        """Return the cached host list for a key; None if there is none or it has expired."""
        with self._lock:
            cached = self._lists.get(key)
            if cached is None or clock.age(cached.made_at) >= MAX_AGE:
                return None
            self._lists.move_to_end(key)
            return cached

    def put(self, key: CacheKey, hosts: HostList) -> None:
        """Cache a host list, provided that it can be updated later and has hosts that pass the filters."""
        with self._lock:
            self._lists.pop(key, None)
            if hosts.position is not None and hosts.filtered.passing:
                self._lists[key] = hosts
                while len(self._lists) > 1 and (len(self._lists) > MAX_LISTS or self._count_hosts() > MAX_HOSTS):
                    self._lists.popitem(last=False)

    def _count_hosts(self) -> int:
        return sum(len(cached.states) for cached in self._lists.values())


def is_cacheable(request: Request) -> bool:
    """Return whether a scheduling request may reuse the filtered and weighed hosts of an identical request.

    It may only if the cache key covers all of its constraints.
    """
    spec, hints = request.spec, request.spec.scheduler_hints
    return not (
        spec.group
        or spec.requested_destination
        or spec.force_hosts
        or spec.force_nodes
        or spec.ignore_hosts
        or spec.requested_resources
        or any(hint in hints for hint in RELATING_HINTS)
        or any(entry.get("resource_request") for entry in spec.requested_networks)
        or pins_all_cpus(spec)  # needs two Placement queries
        or _needs_hardware(spec)
    )


def _needs_hardware(spec: RequestSpec) -> bool:
    """Return whether the request has a NUMA topology or PCI devices. An invalid topology also counts."""
    try:
        return bool(requested_hardware(spec))
    except KilonovaError:
        return True
