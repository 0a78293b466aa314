"""Server actions that create images of a server: snapshots and backups."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.server_view import build_links
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import metadata as server_metadata
from kilonova.compute.servers import snapshot
from kilonova.compute.servers.storage import volume_backed_snapshot
from kilonova.http.fields import METADATA, NAME, UNSTRIPPED_NAME, UUID, Field, Int, Obj, Str
from kilonova.http.links import replace_prefix
from kilonova.http.operation import Op, Response
from kilonova.http.versions import Since

_VOLUME_BACKED: Final = "os_compute_api:servers:create_image:allow_volume_backed"


def create_image(req: ServerRequest) -> Response:
    """Create an image of a server's root disk, or of all its volumes if the server is volume-backed."""
    take = snapshot.take
    if snapshot.is_volume_backed(req.api, req.target):
        req.authorize(_VOLUME_BACKED, req.target)
        take = volume_backed_snapshot.take
    image = take(req.api, req.ctx, req.target, req.body["name"].strip(), _get_metadata(req))
    address = replace_prefix(req.api.images.address, req.api.settings.glance_link_prefix)
    return _build_response(req, image, f"{address}/images/{image}")


def create_backup(req: ServerRequest) -> Response:
    """Back up a server's root disk, and delete the oldest backups of that type beyond `rotation`."""
    name, kind, rotation = req.body["name"].strip(), req.body["backup_type"], min(req.body["rotation"], 2**31)
    image = snapshot.back_up(req.api, req.ctx, req.target, name, _get_metadata(req), kind, rotation)
    return _build_response(req, image, build_links(req, "images", image)[0]["href"] if rotation else None)


def _get_metadata(req: ServerRequest) -> dict[str, str]:
    metadata: dict[str, str] = req.body.get("metadata", {})
    if metadata and not req.flag("any_metadata"):
        server_metadata.check_quota(req.api, req.ctx, metadata)
    return metadata


def _build_response(req: ServerRequest, image: str, location: str | None) -> Response:
    if req.flag("id_in_body"):
        return Response({"image_id": image})
    return Response(headers=(("Location", location),) if location else ())


_IMAGE = Obj(Field("name", UNSTRIPPED_NAME, required=True), Field("metadata", METADATA))
_BACKUP = Obj(
    Field("name", NAME, required=True),
    Field("metadata", METADATA),
    Field("backup_type", Str(), required=True),
    Field("rotation", Int(0), required=True),
)
_FLAGS = {"any_metadata": "2.39", "id_in_body": "2.45"}
_ID = Obj(Field("image_id", UUID, required=True))

OPS: tuple[ServerOp, ...] = (
    Op(
        "POST", "/servers/{id}/action", create_image, action="createImage",
        policy="os_compute_api:servers:create_image", also=(_VOLUME_BACKED,), target=find_server, body=_IMAGE,
        ok=202, errors=(400, 403, 404, 409), flags=_FLAGS, response=Since(None, ("2.45", _ID)),
    ),
    Op(
        "POST", "/servers/{id}/action", create_backup, action="createBackup",
        policy="os_compute_api:os-create-backup", target=find_server, body=_BACKUP,
        ok=202, errors=(400, 403, 404, 409), flags=_FLAGS, response=Since(None, ("2.45", _ID)),
    ),
)  # fmt: skip
