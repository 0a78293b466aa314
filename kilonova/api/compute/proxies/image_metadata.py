"""/images/{id}/metadata, until 2.38: a proxy for the custom properties of an image in the image service."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.api.compute.server_metadata import ALL, ITEM, KeyMismatch
from kilonova.clients.images import ImageConflict
from kilonova.compute import image_metadata
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import KilonovaError
from kilonova.http.operation import Op


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the metadata of an image."""
    return {"metadata": image_metadata.get_all(req.api, req.ctx, req.path["image_id"])}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create or update metadata items of an image, leaving the other keys unchanged."""
    return {"metadata": image_metadata.merge(req.api, req.ctx, req.path["image_id"], req.body["metadata"])}


def update_all(req: ComputeRequest) -> dict[str, Any]:
    """Replace all metadata of an image."""
    return {"metadata": image_metadata.replace(req.api, req.ctx, req.path["image_id"], req.body["metadata"])}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show one metadata item of an image."""
    key = req.path["id"]
    return {"meta": {key: image_metadata.get_item(req.api, req.ctx, req.path["image_id"], key)}}


def update(req: ComputeRequest) -> dict[str, Any]:
    """Set one metadata item of an image."""
    if req.path["id"] not in req.body["meta"]:
        raise KeyMismatch
    image_metadata.merge(req.api, req.ctx, req.path["image_id"], req.body["meta"])
    return {"meta": req.body["meta"]}


def delete(req: ComputeRequest) -> None:
    """Delete one metadata item of an image."""
    image_metadata.remove(req.api, req.ctx, req.path["image_id"], req.path["id"])


def _build_op(
    method: str, suffix: str, handler: Callable[[ComputeRequest], Any], **options: Any
) -> Op[ApiContext, object]:
    faults: dict[type[KilonovaError], int] = {} if method == "GET" else {ImageConflict: 409}
    return Op(method, "/images/{image_id}/metadata" + suffix, handler, faults=faults, until="2.38", **options)


OPS: Final = (
    _build_op("GET", "", index, errors=(403, 404)),
    _build_op("POST", "", create, body=ALL, errors=(400, 403, 404)),
    _build_op("PUT", "", update_all, body=ALL, errors=(400, 403, 404)),
    _build_op("GET", "/{id}", show, errors=(403, 404)),
    _build_op("PUT", "/{id}", update, body=ITEM, errors=(400, 403, 404)),
    _build_op("DELETE", "/{id}", delete, ok=204, errors=(403, 404)),
)
