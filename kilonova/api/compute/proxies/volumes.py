"""/os-volumes, until 2.35: a proxy that shows the volume service's volumes with the Compute API's field names."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute import volumes
from kilonova.http.fields import NONNEG, POSINT, Any_, Field, Map, Obj, Param, Query, Str, wrap
from kilonova.http.operation import Op, Response
from kilonova.http.views import Out, View, item

_RULE = "os_compute_api:os-volumes:"
_CINDER_NAMES = {"display_name": "name", "display_description": "description"}
_CREATE = wrap(
    "volume",
    Obj(
        Field("size", POSINT, required=True),
        Field("display_name", Str()),
        Field("display_description", Str()),
        Field("volume_type", Str()),
        Field("availability_zone", Str()),
        Field("snapshot_id", Str()),
        Field("metadata", Map(".*", Any_)),
    ),
)
PAGE = Query((Param("limit", NONNEG), Param("offset", NONNEG)))


def _format_attachments(volume: Any, req: ComputeRequest) -> list[dict[str, str]]:
    """Return the volume's server attachments, or `[{}]` if it has none."""
    attachments = [
        _format_attachment(volume["id"], attachment) for attachment in volume["attachments"] if attachment["server_id"]
    ]
    return attachments or [{}]


def _format_attachment(volume_id: str, attachment: Any) -> dict[str, str]:
    device = {"device": attachment["device"]} if attachment["device"] else {}
    return {"id": volume_id, "volumeId": volume_id, "serverId": attachment["server_id"], **device}


VOLUME = View(
    "volume",
    Out("id", item("id")),
    Out("status", item("status")),
    Out("size", item("size")),
    Out("availabilityZone", item("availability_zone")),
    Out("createdAt", item("created_at")),
    Out("displayName", item("name")),
    Out("displayDescription", item("description")),
    Out("volumeType", item("volume_type")),
    Out("snapshotId", item("snapshot_id")),
    Out("metadata", item("metadata")),
    Out("attachments", _format_attachments),
)


def get_page_params(req: ComputeRequest) -> dict[str, int]:
    """Return the `limit` and `offset` of the query, as parameters for the volume service."""
    max_limit = req.api.settings.max_limit
    offset = min(req.query.get("offset", 0), 10**9 - 1)  # the volume service rejects huge ones
    return {"limit": min(req.query.get("limit") or max_limit, max_limit), "offset": offset}


def to_cinder_fields(body: dict[str, Any]) -> dict[str, Any]:
    """Return the request body with its keys renamed for the volume service."""
    return {_CINDER_NAMES.get(name, name): value for name, value in body.items()}


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the volumes of the project."""
    return {"volumes": VOLUME.render_list(req.api.volumes.list_volumes(req.ctx, **get_page_params(req)), req)}


def create(req: ComputeRequest) -> Response:
    """Create a volume."""
    volume = volumes.create(req.api, req.ctx, **to_cinder_fields(req.body["volume"]))
    location = f"{req.collection_url}/os-volumes/{volume['id']}"
    return Response({"volume": VOLUME.render(volume, req)}, headers=(("Location", location),))


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a volume."""
    return {"volume": VOLUME.render(req.api.volumes.show(req.ctx, req.path["id"]), req)}


def delete(req: ComputeRequest) -> None:
    """Delete a volume."""
    volumes.delete(req.api, req.ctx, req.path["id"])


OPS: Final = (
    Op("GET", "/os-volumes", index, policy=_RULE + "list", query=PAGE, until="2.35"),
    Op("POST", "/os-volumes", create, policy=_RULE + "create", body=_CREATE, errors=(400, 403, 404), until="2.35"),
    Op("GET", "/os-volumes/detail", index, policy=_RULE + "detail", query=PAGE, until="2.35"),
    Op("GET", "/os-volumes/{id}", show, policy=_RULE + "show", errors=(404,), until="2.35"),
    Op(
        "DELETE", "/os-volumes/{id}", delete, policy=_RULE + "delete", ok=202, errors=(400, 404),
        faults={VolumeUnusable: 400}, until="2.35",
    ),
)  # fmt: skip
