"""Loads the data from other services and tables that filters and weighers need, since plug-ins may not do I/O.

Only data for enabled plug-ins is loaded. Counts of image properties are cached for `IMAGE_CACHE_TTL` seconds. The
lowest compute service version is cached for `VERSION_CACHE_TTL` seconds, and permanently once it is high enough.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from kilonova.cells.cell_databases import Databases
from kilonova.clients.identity import parse_compute_zones
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries import host_states, scheduling_context
from kilonova.scheduler.host_cache import skip_unreadable_cell
from kilonova.scheduler.request import SchedulingContext
from kilonova.scheduler.request_filters.owner_nova_filter import MIN_SERVICE_VERSION
from kilonova.scheduler.settings import SchedulerSettings

LOG = logging.getLogger(__name__)

IMAGE_CACHE_TTL = 10.0
VERSION_CACHE_TTL = 60.0
Doc = dict[str, Any]


class IdentityClient(Protocol):
    """The Keystone call that the scheduler uses. `project` returns None if the project does not exist."""

    def get_project(self, project_id: str) -> Doc | None: ...


class NetworkClient(Protocol):
    """The Neutron calls that the scheduler uses."""

    def show_port(self, port: str) -> Doc: ...

    def list_subnets(self, **filters: Any) -> list[Doc]: ...


class AggregatesClient(Protocol):
    """The Placement call that returns a provider's (aggregates, generation), or raises NotFound."""

    def get_aggregates(self, uuid: str) -> tuple[list[str], int]: ...


@dataclass(frozen=True, slots=True)
class ExternalServices:
    """The clients for Keystone, Neutron and Placement; None for a service that the deployment does not have."""

    identity: IdentityClient | None = None
    network: NetworkClient | None = None
    placement: AggregatesClient | None = None


class ContextLoader:
    """The loader of each request's `SchedulingContext`. Thread-safe.

    plugins: names of the enabled filters and weighers.
    """

    def __init__(
        self, databases: Databases, services: ExternalServices, settings: SchedulerSettings, plugins: Iterable[str]
    ) -> None:
        names = frozenset(plugins)
        self._databases, self._services, self.settings = databases, services, settings
        self._needs_tags = "ProjectTagsFilter" in names
        self._needs_zones = settings.restrict_zones and "RestrictedZoneFilter" in names
        self._needs_images = "ImagePropertiesWeigher" in names and bool(settings.image_props_weight_multiplier)
        self._needs_segments = settings.query_placement_for_routed_network_aggregates
        self._images: tuple[float, Mapping[str, Counter[tuple[str, str]]]] = (float("-inf"), {})
        self._lowest: tuple[float, int | None] = (float("-inf"), None)

    def load(self, ctx: Context, spec: RequestSpec) -> SchedulingContext:
        """Load the data that the enabled plug-ins need for a request.

        Project data is that of the caller's project, even when an administrator moves another project's server. Raises
        NoValidHost if project data is needed and the project or the identity service does not exist. Errors of the
        service clients propagate.
        """
        needs_project = self._needs_tags or self._needs_zones
        project = self._fetch_project(ctx.project_id or spec.project_id) if needs_project else {}
        interfaces, bad_segment = self._find_interface_aggregates(spec) if self._needs_segments else ((), "")
        return SchedulingContext(
            project_tags=frozenset(project.get("tags") or ()) if self._needs_tags else frozenset(),
            compute_zones=parse_compute_zones(project) if self._needs_zones else frozenset(),
            interfaces=interfaces,
            bad_segment=bad_segment,
            lowest_compute=self._get_lowest_compute_version(),
            alike=self._count_image_properties() if self._needs_images and spec.image.properties else {},
        )

    def _fetch_project(self, project_id: str) -> Doc:
        if self._services.identity is None:
            raise NoValidHost(reason="The scheduler knows no identity service, which its filters need.")
        project = self._services.identity.get_project(project_id)
        if project is None:
            raise NoValidHost(reason=f"The identity service has no project {project_id}.")
        return project

    def _find_interface_aggregates(self, spec: RequestSpec) -> tuple[tuple[tuple[str, ...], ...], str]:
        """Look up the host aggregates of the network segments that each requested interface can use.

        Returns (the aggregates per interface, ""). If a segment has no aggregate, returns ((), that segment's id).
        """
        network, placement = self._services.network, self._services.placement
        if network is None or placement is None:
            return (), ""
        per_interface: list[tuple[str, ...]] = []
        for entry in spec.requested_networks:
            aggregates: dict[str, None] = {}
            for segment in _list_segments(network, entry):
                try:
                    uuids = placement.get_aggregates(segment)[0]
                except NotFound:
                    uuids = []
                if not uuids:
                    return (), segment
                aggregates[uuids[0]] = None
            per_interface.append(tuple(aggregates))
        return tuple(per_interface), ""

    def _get_lowest_compute_version(self) -> int | None:
        read_at, lowest = self._lowest
        now = clock.monotonic()
        if (lowest is not None and lowest >= MIN_SERVICE_VERSION) or now - read_at < VERSION_CACHE_TTL:
            return lowest
        versions = self._read_cells(scheduling_context.get_min_compute_version)
        lowest = min((version for version in versions if version is not None), default=None)
        self._lowest = (now, lowest)
        return lowest

    def _count_image_properties(self) -> Mapping[str, Counter[tuple[str, str]]]:
        """Return, for each host, the number of its servers with each image property (name, value)."""
        read_at, counts = self._images
        if clock.monotonic() - read_at < IMAGE_CACHE_TTL:
            return counts
        merged: dict[str, Counter[tuple[str, str]]] = {}
        for cell_counts in self._read_cells(scheduling_context.count_image_properties):
            merged.update(cell_counts)
        self._images = (clock.monotonic(), merged)
        return merged

    def _read_cells(self, read: Any) -> list[Any]:
        results = []
        for uuid in host_states.list_enabled_cells(self._databases.api):
            with skip_unreadable_cell(uuid):
                results.append(read(self._databases.database(uuid)))
        return results


def _list_segments(network: NetworkClient, entry: Mapping[str, Any]) -> list[str]:
    """Return the segment of the port's first address if it has one, else all segments of the network."""
    subnets = network.list_subnets(network_id=entry["network"]["id"])
    if entry.get("port"):
        addresses = network.show_port(entry["port"]).get("fixed_ips") or []
        if addresses:
            subnets = [row for row in subnets if row["id"] == addresses[0]["subnet_id"]]
    return list(dict.fromkeys(row["segment_id"] for row in subnets if row.get("segment_id")))
