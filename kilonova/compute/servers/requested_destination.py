"""Parsing and validation of the availability zone, host and node requested for a new server."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import is_known_zone, list_available_zones
from kilonova.compute.cell_fanout import search_cells
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.scheduling.request_spec import Destination
from kilonova.db.queries import compute_nodes
from kilonova.db.queries.compute_nodes import ComputeNode
from kilonova.sql.connection import Connection


class ZoneInvalid(Invalid):
    """The requested availability zone or host is unknown or malformed."""

    code, message = "zone_invalid", "{why}"


class ForcedHostForbidden(Forbidden):
    """The policy does not allow the caller to force a host."""

    code = "forced_host_forbidden"
    message = "Policy doesn't allow os_compute_api:servers:create:forced_host to be performed."


@dataclass(frozen=True, slots=True)
class RequestedLocation:
    """The availability zone (None for any) and the hosts to which a new server is restricted."""

    zone: str | None = None
    force_hosts: tuple[str, ...] = ()
    force_nodes: tuple[str, ...] = ()
    destination: Destination | None = None


def resolve(
    api: ApiContext,
    requested_zone: str | None,
    host: str | None,
    node: str | None,
    *,
    may_force: bool,
    ctx: Context | None = None,
) -> RequestedLocation:
    """Parse and validate a new server's `availability_zone`, `host` and `hypervisor_hostname`.

    requested_zone: `zone`, `zone:host`, `zone:host:node` or `zone::node`. A forced host (`zone:host`) skips the
    scheduler's filters and the zone check; a host given as `host` does not.
    """
    zone, forced_host, forced_node = _split_zone(requested_zone)
    zone = zone or api.settings.default_schedule_zone
    if forced_host or forced_node:
        if not may_force:
            raise ForcedHostForbidden
        if host or node:
            raise ZoneInvalid(why="A host cannot be given both in the availability zone and as host or node.")
        return RequestedLocation(zone or None, _to_tuple(forced_host), _to_tuple(forced_node))
    if host or node:
        _check_host(api, host, node)
    if zone:
        check_zone(api, ctx, zone)
    destination = Destination(host=host, node=node) if host or node else None
    return RequestedLocation(zone or None, destination=destination)


def check_zone(api: ApiContext, ctx: Context | None, zone: str) -> None:
    """Raise ZoneInvalid unless the caller can have servers in the zone."""
    available = list_available_zones(api, ctx)
    if zone not in available and is_known_zone(api, zone):  # its hosts may be in a cell that is down
        available = list_available_zones(api, ctx, all_cells=True)
    if zone not in available:
        zone_names = ", ".join(sorted(available)) or "none"
        raise ZoneInvalid(why=f"The requested availability zone {zone} is not available. Available: {zone_names}.")


def _split_zone(requested_zone: str | None) -> tuple[str | None, str | None, str | None]:
    if not requested_zone:
        return None, None, None
    parts = requested_zone.split(":")
    if len(parts) > 3:
        raise ZoneInvalid(why="Invalid availability_zone format")
    zone, host, node = [*parts, "", ""][:3]
    return zone, host or None, node or None


def _to_tuple(name: str | None) -> tuple[str, ...]:
    return (name,) if name else ()


def _check_host(api: ApiContext, host: str | None, node: str | None) -> None:
    def read(connection: Connection) -> list[ComputeNode]:
        return (
            compute_nodes.list_for_hosts(connection, [host])
            if host
            else compute_nodes.list_by_hostname(connection, node or "")
        )

    for _, nodes in search_cells(api, read):
        if any(node in (None, row.hypervisor_hostname) for row in nodes):
            return
    raise ZoneInvalid(why=f"Compute host {host or node} could not be found.")
