"""Availability zones of networks and routers: the default zone and those of compute. Hints are only stored."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors
from kilonova.embedded.network.api_conventions import CONVENTIONS, Op, Request
from kilonova.embedded.network.field_types import TEXT, List
from kilonova.embedded.resource.definition import Attribute, Caller, Resource, When
from kilonova.http.fields import Query

DEFAULT_ZONE: Final = "nova"
_HINTS: Final = "availability_zone_hints"
_FILTERS: Final = ("name", "resource", "state")


def _accept(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Parse a body and check its hints. Only create requests have hints, and no transaction is open for them yet."""
    values = CONVENTIONS.accept(resource, caller, body, when)
    others = set(values.get(_HINTS, ())) - {DEFAULT_ZONE}
    if others and (unknown := others - set(caller.api.list_compute_zones())):
        raise errors.AvailabilityZoneNotFound(zone=min(unknown))
    return values


def _get_hints(row: Row, req: Request) -> list[str]:
    return row[_HINTS] or []


ZONED_CONVENTIONS: Final = replace(CONVENTIONS, accept=_accept)
ZONE_ATTRIBUTES: Final = (
    Attribute(_HINTS, List(TEXT, strict=True), (), set="create", get=_get_hints),
    Attribute("availability_zones", default=(), column="", get=_get_hints),
)
"""The conventions and attributes of a resource that takes hints."""


def _list_zones(req: Request) -> Row:
    names = sorted({DEFAULT_ZONE, *req.api.list_compute_zones()})
    zones = [{"name": name, "resource": kind, "state": "available"} for name in names for kind in ("network", "router")]
    filters = [name for name in _FILTERS if name in req.query]
    return {"availability_zones": [zone for zone in zones if all(zone[name] in req.query[name] for name in filters)]}


OPS: Final = (Op("GET", "/v2.0/availability_zones", _list_zones, query=Query(open=True)),)
