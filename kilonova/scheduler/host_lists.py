"""The host lists of recent requests, by kind of request: equal requests begin with what the last one found out.

Two requests are of one kind if Placement gets the same query for them and the filters and weighers cannot tell them
apart. Requests that name hosts, servers or devices, or have a server group, have no list: few of them are equal.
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
from kilonova.scheduler.host_list import LASTS, HostList
from kilonova.scheduler.plugins import Filter, Weigher
from kilonova.scheduler.request import Request
from kilonova.scheduler.resource_request import UNLIMITED_HINTS
from kilonova.scheduler.topology import requested_hardware

MOST_LISTS = 64
MOST_HOSTS = 50_000
"""Maximum number of hosts in all lists together, which take about 1.5 kB each. A single list may have more."""

Kind = tuple[str, bytes, frozenset[str], frozenset[str]]
"""The query to Placement, the encoded parts of the request spec that filters and weighers read, and the project's tags
and zones.
"""

UNREAD = {"user_id": "", "num_instances": 1, "security_groups": (), "requested_networks": ()}
"""Fields of a request spec that no built-in filter or weigher reads, with the values that replace them. Of the image
they read only the properties.
"""
BY_PROJECT = frozenset({"AggregateMultiTenancyIsolation", "NectarAggregateMultiTenancyIsolation"})
BY_IMAGE = frozenset({"IsolatedHostsFilter"})
"""The exceptions: built-in filters that read the request's project, or the image's id."""

_encode = msgspec.msgpack.Encoder(order="deterministic").encode


class UpdatingPlacement(PlacementClient, Protocol):
    """A Placement client that can ask for the changes of an earlier answer; `clients.placement` implements it."""

    def candidate_changes(self, query: str, since: int | None, version: str = ...) -> Candidates | None: ...


class HostLists:
    """Keeps the most recently used lists. Safe from any thread. plugins: the enabled filters and weighers."""

    def __init__(self, client: UpdatingPlacement, plugins: Collection[Filter | Weigher]) -> None:
        names = {row.name for row in plugins}
        self.client = client
        built_in = (*registry.FILTERS.values(), *registry.WEIGHERS.values())
        self._built_in = all(row in built_in for row in plugins)  # a changed copy may have kept the name
        self._by_project, self._by_image = bool(names & BY_PROJECT), bool(names & BY_IMAGE)
        self._lock = threading.Lock()
        self._lists: OrderedDict[Kind, HostList] = OrderedDict()

    def kind(self, query: str, request: Request) -> Kind:
        """Return the kind of a request. query: the one to Placement."""
        spec, around = request.spec, request.around
        if self._built_in:
            image = ImageSpec(id=spec.image.id if self._by_image else None, properties=spec.image.properties)
            project = spec.project_id if self._by_project else ""
            spec = replace(spec, **UNREAD, project_id=project, image=image)
        return query, _encode(spec), around.project_tags, around.compute_zones

    def get(self, kind: Kind) -> HostList | None:
        """Return the newest list of this kind, unless it is too old."""
        with self._lock:
            found = self._lists.get(kind)
            if found is None or clock.age(found.made_at) >= LASTS:
                return None
            self._lists.move_to_end(kind)
            return found

    def keep(self, kind: Kind, hosts: HostList) -> None:
        """Keep a list for the next request, if it can be updated and has hosts that pass the filters."""
        with self._lock:
            self._lists.pop(kind, None)
            if hosts.position is not None and hosts.filtered.passing:
                self._lists[kind] = hosts
                while len(self._lists) > 1 and (len(self._lists) > MOST_LISTS or self._hosts() > MOST_HOSTS):
                    self._lists.popitem(last=False)

    def _hosts(self) -> int:
        return sum(len(found.states) for found in self._lists.values())


def has_list(request: Request) -> bool:
    """Return whether a request can begin with a list. All of its conditions must be in its kind."""
    spec, hints = request.spec, request.spec.scheduler_hints
    return not (
        spec.group
        or spec.requested_destination
        or spec.force_hosts
        or spec.force_nodes
        or spec.ignore_hosts
        or spec.requested_resources
        or any(hint in hints for hint in UNLIMITED_HINTS)
        or any(entry.get("resource_request") for entry in spec.requested_networks)
        or pins_all_cpus(spec)  # asks Placement twice
        or _needs_hardware(spec)
    )


def _needs_hardware(spec: RequestSpec) -> bool:
    """Return whether the servers have a NUMA topology or PCI devices, be it an invalid one."""
    try:
        return bool(requested_hardware(spec))
    except KilonovaError:
        return True
