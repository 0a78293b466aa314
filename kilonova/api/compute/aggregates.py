"""/os-aggregates: groups of hosts with metadata. An aggregate can be an availability zone."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import aggregates, cached_images
from kilonova.compute.aggregates import Aggregate, ZoneConflict
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock
from kilonova.http.fields import AZ_NAME, FQDN, METADATA_NULL, NAME, UUID, Arr, Field, Obj, Query, Str, nullable, wrap
from kilonova.http.operation import Op, Request
from kilonova.http.response_types import FLAG, LABELS, NUMBER, TEXT_OR_NONE, TEXTS
from kilonova.http.string_formats import is_printable, register
from kilonova.http.string_formats import is_valid_name as is_name
from kilonova.http.views import Out, View

AggregateRequest = Request[ApiContext, Aggregate]
AggregateIdRequest = Request[ApiContext, int]

_RULE = "os_compute_api:os-aggregates:"

register(
    "name_in_spaces",
    lambda text: is_name(text.strip()) and is_printable(text),
    "It must not be blank, or hold characters that cannot be printed.",
)

CREATE = wrap(
    "aggregate",
    Obj(Field("name", NAME, required=True), Field("availability_zone", nullable(AZ_NAME))),
)
UPDATE = wrap(
    "aggregate",
    Obj(
        Field("name", Str(1, 255, "name_in_spaces")),
        Field("availability_zone", nullable(AZ_NAME)),
        min=1,
    ),
)
HOST = Obj(Field("host", FQDN, required=True))
METADATA = Obj(Field("metadata", METADATA_NULL, required=True))
IMAGES = Obj(Field("cache", Arr(Obj(Field("id", UUID, required=True)), min=1), required=True))
NO_QUERY = Query(strict="2.102")

AGGREGATE = View(
    "aggregate",
    Out("id", lambda aggregate, req: aggregate.id, type=NUMBER),
    Out("uuid", lambda aggregate, req: aggregate.uuid, since="2.41"),
    Out("name", lambda aggregate, req: aggregate.name),
    Out("availability_zone", lambda aggregate, req: aggregate.zone, type=TEXT_OR_NONE),
    Out("hosts", lambda aggregate, req: list(aggregate.hosts), at={"show": "2.1"}, type=TEXTS),
    Out("metadata", lambda aggregate, req: dict(aggregate.metadata), at={"show": "2.1"}, type=LABELS),
    Out("created_at", lambda aggregate, req: clock.iso_micro(aggregate.created_at)),
    Out("updated_at", lambda aggregate, req: clock.iso_micro(aggregate.updated_at), type=TEXT_OR_NONE),
    Out("deleted_at", lambda aggregate, req: None, type=TEXT_OR_NONE),
    Out("deleted", lambda aggregate, req: False, type=FLAG),
)


def parse_aggregate_id(req: ComputeRequest) -> int:
    """Return the integer aggregate id from the URL path."""
    return aggregates.parse_id(req.path["id"])


def find_aggregate(req: ComputeRequest) -> Aggregate:
    """Return the aggregate that the URL path identifies."""
    return aggregates.find(req.api, parse_aggregate_id(req))


def _format_aggregate(aggregate: Aggregate, req: ComputeRequest, shape: str = "show") -> dict[str, Any]:
    return {"aggregate": AGGREGATE.render(aggregate, req, shape)}


def index(req: ComputeRequest) -> dict[str, Any]:
    """List all aggregates."""
    return {"aggregates": AGGREGATE.render_list(aggregates.list_all(req.api), req, "show")}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create an aggregate."""
    body = req.body["aggregate"]
    zone = body.get("availability_zone")
    return _format_aggregate(aggregates.create(req.api, body["name"].strip(), zone and zone.strip()), req, "create")


def show(req: AggregateRequest) -> dict[str, Any]:
    """Show an aggregate."""
    return _format_aggregate(req.target, req)


def update(req: AggregateRequest) -> dict[str, Any]:
    """Change an aggregate's name or availability zone."""
    changes = {key: value and value.strip() for key, value in req.body["aggregate"].items()}
    name = changes.pop("name", None)
    return _update(req, name, changes)


def _update(req: AggregateRequest, name: str | None, metadata: dict[str, str | None]) -> dict[str, Any]:
    """Update an aggregate. As in Nova, only this response shows a change of metadata in `updated_at`."""
    changed = aggregates.update(req.api, req.target, name, metadata)
    return _format_aggregate(replace(changed, updated_at=clock.utcnow()) if name is None or metadata else changed, req)


def delete(req: AggregateRequest) -> None:
    """Delete an aggregate that has no hosts."""
    aggregates.delete(req.api, req.target)


def add_host(req: AggregateIdRequest) -> dict[str, Any]:
    """Add a host to an aggregate."""
    return _format_aggregate(aggregates.add_host(req.api, req.target, req.body["host"]), req)


def remove_host(req: AggregateIdRequest) -> dict[str, Any]:
    """Remove a host from an aggregate."""
    return _format_aggregate(aggregates.remove_host(req.api, req.target, req.body["host"]), req)


def set_metadata(req: AggregateRequest) -> dict[str, Any]:
    """Set the metadata of an aggregate. A null value removes its key."""
    return _update(req, None, req.body["metadata"])


def cache_images(req: AggregateRequest) -> None:
    """Pre-cache images on the hosts of an aggregate."""
    cached_images.cache(req.api, req.ctx, req.target, [image["id"] for image in req.body["cache"]])


_ITEM_PATH = "/os-aggregates/{id}"
_ACTION_PATH = _ITEM_PATH + "/action"

_RESPONSE = wrap("aggregate", AGGREGATE.type())

OPS: Final = (
    Op(
        "GET", "/os-aggregates", index, policy=_RULE + "index", query=NO_QUERY,
        response=wrap("aggregates", Arr(AGGREGATE.type())),
    ),
    Op(
        "POST", "/os-aggregates", create, policy=_RULE + "create", body=CREATE, errors=(400, 409),
        response=wrap("aggregate", AGGREGATE.type("create")),
    ),
    Op(
        "GET", _ITEM_PATH, show, policy=_RULE + "show", policy_first=True, target=find_aggregate, query=NO_QUERY,
        errors=(400, 404),
        response=_RESPONSE,
    ),
    Op(
        "PUT", _ITEM_PATH, update, policy=_RULE + "update", policy_first=True, target=find_aggregate, body=UPDATE,
        errors=(400, 404, 409), faults={ZoneConflict: 400},
        response=_RESPONSE,
    ),
    Op(
        "DELETE", _ITEM_PATH, delete, policy=_RULE + "delete", policy_first=True, target=find_aggregate,
        errors=(400, 404),
    ),
    Op(
        "POST", _ACTION_PATH, add_host, action="add_host", policy=_RULE + "add_host", policy_first=True,
        target=parse_aggregate_id,
        body=HOST, errors=(400, 404, 409),
        response=_RESPONSE,
    ),
    Op(
        "POST", _ACTION_PATH, remove_host, action="remove_host", policy=_RULE + "remove_host", policy_first=True,
        target=parse_aggregate_id, body=HOST, errors=(400, 404, 409),
        response=_RESPONSE,
    ),
    Op(
        "POST", _ACTION_PATH, set_metadata, action="set_metadata", policy=_RULE + "set_metadata", policy_first=True,
        target=find_aggregate, body=METADATA, errors=(400, 404), faults={ZoneConflict: 400},
        response=_RESPONSE,
    ),
    Op(
        "POST", _ITEM_PATH + "/images", cache_images, policy="compute:aggregates:images", policy_first=True,
        target=find_aggregate, body=IMAGES, ok=202, errors=(400, 404), since="2.81",
    ),
)  # fmt: skip
