"""Availability zones: their hosts and services, and whether servers can be created in them."""

from __future__ import annotations

from typing import Final

from kilonova.clients.identity import parse_compute_zones
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each, search_cells
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.db.queries import services, zones
from kilonova.db.queries.services import Service

HIDDEN_SERVICES: Final = frozenset(("nova-osapi_compute", "nova-metadata"))
"""Services that appear in no list of services or zones, as in Nova."""


@dataclass(frozen=True, slots=True)
class Zone:
    """An availability zone. available: it has an enabled service. hosts: enabled services by host."""

    name: str
    available: bool
    hosts: dict[str, list[Service]]


def get_host_zone(api: ApiContext, host: str | None) -> str | None:
    """Return a host's availability zone: the default zone if no aggregate sets one, None if host is None."""
    if host is None:
        return None
    return zones.get_for_host(api.cells.api, host) or api.settings.default_availability_zone


def get_allowed_zones(api: ApiContext, ctx: Context | None) -> frozenset[str]:
    """Return the zones that the caller's project is restricted to (RestrictedZoneFilter); empty if it may use all."""
    if ctx is None or not ctx.project_id or not api.settings.restrict_zones:
        return frozenset()
    return parse_compute_zones(api.identity.get_project(ctx.project_id) or {})


def list_zones(api: ApiContext, ctx: Context | None = None, *, all_cells: bool = False) -> list[Zone]:
    """Return all availability zones, including the internal zone: available zones first, then by name.

    ctx: the caller. Zones that its project may not use are listed as unavailable.
    all_cells: raise the error of an unreachable cell, instead of leaving out its hosts.
    """
    restriction = get_allowed_zones(api, ctx)
    zones = _read_zones(api, all_cells=all_cells)
    if not restriction:
        return zones
    allowed = restriction | {api.settings.internal_service_availability_zone}
    return sorted(
        (zone if zone.name in allowed else Zone(zone.name, False, {}) for zone in zones),
        key=lambda zone: (not zone.available, zone.name),
    )


def _read_zones(api: ApiContext, *, all_cells: bool) -> list[Zone]:
    by_host = zones.get_all_by_host(api.cells.api)
    settings = api.settings
    enabled: dict[str, dict[str, list[Service]]] = {}
    disabled: set[str] = set()
    cells = search_cells(api, services.list_services) if all_cells else read_each(api, services.list_services)
    for _, cell_services in cells:
        for service in cell_services or ():
            if service.binary in HIDDEN_SERVICES:
                continue
            internal = service.binary != "nova-compute"
            zone = (
                settings.internal_service_availability_zone
                if internal
                else by_host.get(service.host, settings.default_availability_zone)
            )
            if service.disabled:
                disabled.add(zone)
            else:
                enabled.setdefault(zone, {}).setdefault(service.host, []).append(service)
    available = [Zone(name, True, hosts) for name, hosts in sorted(enabled.items())]
    return available + [Zone(name, False, {}) for name in sorted(disabled - set(enabled))]


def is_known_zone(api: ApiContext, name: str) -> bool:
    """Return whether a zone can have hosts, without reading any cell."""
    return name in (api.settings.default_availability_zone, *zones.get_all_by_host(api.cells.api).values())


def list_available_zones(api: ApiContext, ctx: Context | None = None, *, all_cells: bool = False) -> set[str]:
    """Return the zones that a new server can request; with ctx, those that the caller's project may use."""
    internal = api.settings.internal_service_availability_zone
    listed = list_zones(api, ctx, all_cells=all_cells)
    return {zone.name for zone in listed if zone.available and zone.name != internal}
