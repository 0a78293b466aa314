"""/os-availability-zone: the availability zones, and for administrators the hosts and services in them."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import availability_zones
from kilonova.compute.availability_zones import Zone
from kilonova.core import clock
from kilonova.http.fields import Arr, Query, Raw, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import FLAG, whole
from kilonova.http.views import Out, View

_RULE = "os_compute_api:os-availability-zone:"
NO_QUERY = Query(strict="2.102")


def _format_hosts(zone: Zone, req: ComputeRequest) -> dict[str, Any] | None:
    if not zone.available:
        return None
    now, down_time = clock.utcnow(), req.api.settings.service_down_time
    return {
        host: {
            service.binary: {
                "available": service.is_up(now, down_time),
                "active": True,
                "updated_at": clock.iso_micro(service.updated_at),
            }
            for service in services
        }
        for host, services in zone.hosts.items()
    }


ZONE = View(
    "availability zone",
    Out("zoneName", lambda zone, req: zone.name),
    Out("zoneState", lambda zone, req: {"available": zone.available}, type=whole(available=FLAG)),
    Out("hosts", lambda zone, req: None, at={"index": "2.1"}, type=Raw({"type": ["object", "null"]})),
    Out("hosts", _format_hosts, at={"detail": "2.1"}, type=Raw({"type": ["object", "null"]})),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the availability zones that can hold servers."""
    internal = req.api.settings.internal_service_availability_zone
    zones = [zone for zone in availability_zones.list_zones(req.api, req.ctx) if zone.name != internal]
    return {"availabilityZoneInfo": ZONE.render_list(zones, req, "index")}


def detail(req: ComputeRequest) -> dict[str, Any]:
    """List all availability zones with their hosts and services."""
    return {"availabilityZoneInfo": ZONE.render_list(availability_zones.list_zones(req.api, req.ctx), req, "detail")}


OPS: Final = (
    Op(
        "GET",
        "/os-availability-zone",
        index,
        policy=_RULE + "list",
        query=NO_QUERY,
        response=wrap("availabilityZoneInfo", Arr(ZONE.type("index"))),
    ),
    Op(
        "GET",
        "/os-availability-zone/detail",
        detail,
        policy=_RULE + "detail",
        query=NO_QUERY,
        response=wrap("availabilityZoneInfo", Arr(ZONE.type("detail"))),
    ),
)
