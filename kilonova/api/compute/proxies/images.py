"""/images, until 2.35: a proxy that shows the image service's images in the Compute API's format."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.api.compute.server_view import build_links
from kilonova.clients.images import ImageConflict
from kilonova.compute import images
from kilonova.http import paging
from kilonova.http.fields import POSINT, Param, Query
from kilonova.http.links import replace_prefix
from kilonova.http.operation import Op
from kilonova.http.paging import MARKER
from kilonova.http.views import ABSENT, Out, View, item

_UNTIL = "2.35"
_FULL = {"show": "2.1", "detail": "2.1"}
_STATUS = {
    "active": "ACTIVE", "queued": "SAVING", "saving": "SAVING", "importing": "SAVING", "deleted": "DELETED",
    "pending_delete": "DELETED", "killed": "ERROR",
}  # fmt: skip
_PROGRESS = {"queued": 25, "saving": 50, "active": 100}

_NUMBERS = ("limit", "offset", "page_size")  # page_size, Nova's batch size for Glance, changes no response
LIST = Query((*(Param(name, POSINT) for name in _NUMBERS), MARKER, *map(Param, images.FILTERS)), open=True)
NO_QUERY = Query(open=True)


def _format_links(record: Any, req: ComputeRequest) -> list[dict[str, str]]:
    """Return an image's self and bookmark links, and an alternate link to its URL in the image service."""
    address = replace_prefix(req.api.images.address, req.api.settings.glance_link_prefix)
    alternate = {
        "rel": "alternate",
        "type": "application/vnd.openstack.image",
        "href": f"{address}/images/{record['id']}",
    }
    return [*build_links(req, "images", record["id"]), alternate]


def _format_server(record: Any, req: ComputeRequest) -> Any:
    """Return the id and links of the server that a snapshot was taken from; ABSENT for other images."""
    server = record.get("instance_uuid")
    return ABSENT if server is None else {"id": server, "links": build_links(req, "servers", server)}


def _format_disk_config(record: Any, req: ComputeRequest) -> Any:
    automatic = images.get_auto_disk_config(record)
    return ABSENT if automatic is None else "AUTO" if automatic else "MANUAL"


IMAGE = View(
    "image",
    Out("id", item("id")),
    Out("name", lambda record, req: record.get("name")),
    Out("links", _format_links),
    Out("minRam", lambda record, req: int(record.get("min_ram") or 0), at=_FULL),
    Out("minDisk", lambda record, req: int(record.get("min_disk") or 0), at=_FULL),
    Out("metadata", lambda record, req: images.get_properties(record), at=_FULL),
    Out("created", lambda record, req: record.get("created_at"), at=_FULL),
    Out("updated", lambda record, req: record.get("updated_at"), at=_FULL),
    Out("status", lambda record, req: _STATUS.get(record["status"], "UNKNOWN"), at=_FULL),
    Out("progress", lambda record, req: _PROGRESS.get(record["status"], 0), at=_FULL),
    Out("OS-EXT-IMG-SIZE:size", lambda record, req: record.get("size") or 0, at=_FULL),
    Out("server", _format_server, at=_FULL),
    Out("OS-DCF:diskConfig", _format_disk_config, at=_FULL),
)


def _list(req: ComputeRequest, shape: str, collection: str) -> dict[str, Any]:
    size = paging.get_page_size(req, req.api.settings.max_limit)
    records = images.list_records(req.api, req.ctx, req.query, size)
    links = paging.build_next_link(req, collection, len(records), size, records[-1]["id"] if records else "")
    return paging.add_links({"images": IMAGE.render_list(records, req, shape)}, "images_links", links)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the ids and names of images."""
    return _list(req, "index", "images")


def detail(req: ComputeRequest) -> dict[str, Any]:
    """List images with all their details."""
    return _list(req, "detail", "images/detail")


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show an image."""
    return {"image": IMAGE.render(images.fetch_image(req.api, req.ctx, req.path["id"]), req)}


def delete(req: ComputeRequest) -> None:
    """Delete an image."""
    images.delete(req.api, req.ctx, req.path["id"])


OPS: Final = (
    Op("GET", "/images", index, query=LIST, errors=(400,), until=_UNTIL),
    Op("GET", "/images/detail", detail, query=LIST, errors=(400,), until=_UNTIL),
    Op("GET", "/images/{id}", show, query=NO_QUERY, errors=(404,), until=_UNTIL),
    Op("DELETE", "/images/{id}", delete, ok=204, errors=(403, 404), faults={ImageConflict: 409}, until=_UNTIL),
)
