"""/os-snapshots, until 2.35: a proxy that shows volume snapshots with the Compute API's field names."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.proxies.volumes import PAGE, get_page_params, to_cinder_fields
from kilonova.api.compute.request_types import ComputeRequest
from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute import volumes
from kilonova.http.fields import BOOL, Field, Obj, Str, wrap
from kilonova.http.operation import Op
from kilonova.http.views import Out, View, item

_RULE = "os_compute_api:os-volumes:snapshots:"
_CREATE = wrap(
    "snapshot",
    Obj(
        Field("volume_id", Str(), required=True),
        Field("force", BOOL),
        Field("display_name", Str()),
        Field("display_description", Str()),
    ),
)

SNAPSHOT = View(
    "snapshot",
    Out("id", item("id")),
    Out("volumeId", item("volume_id")),
    Out("status", item("status")),
    Out("size", item("size")),
    Out("createdAt", item("created_at")),
    Out("displayName", item("name")),
    Out("displayDescription", item("description")),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the snapshots of the project's volumes."""
    return {"snapshots": SNAPSHOT.render_list(req.api.volumes.list_snapshots(req.ctx, **get_page_params(req)), req)}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create a snapshot of a volume."""
    fields = to_cinder_fields(req.body["snapshot"])
    return {
        "snapshot": SNAPSHOT.render(req.api.volumes.create_snapshot(req.ctx, fields.pop("volume_id"), **fields), req)
    }


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a volume snapshot."""
    return {"snapshot": SNAPSHOT.render(req.api.volumes.show_snapshot(req.ctx, req.path["id"]), req)}


def delete(req: ComputeRequest) -> None:
    """Delete a volume snapshot."""
    volumes.delete_snapshot(req.api, req.ctx, req.path["id"])


OPS: Final = (
    Op("GET", "/os-snapshots", index, policy=_RULE + "list", query=PAGE, until="2.35"),
    Op(
        "POST", "/os-snapshots", create, policy=_RULE + "create", body=_CREATE, errors=(400, 403),
        faults={VolumeUnusable: 400}, until="2.35",
    ),
    Op("GET", "/os-snapshots/detail", index, policy=_RULE + "detail", query=PAGE, until="2.35"),
    Op("GET", "/os-snapshots/{id}", show, policy=_RULE + "show", errors=(404,), until="2.35"),
    Op("DELETE", "/os-snapshots/{id}", delete, policy=_RULE + "delete", ok=202, errors=(404,), until="2.35"),
)  # fmt: skip
