"""The `os-volume_upload_image` action, which copies a volume to a new image in a background job."""

from __future__ import annotations

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import get_caller
from kilonova.embedded.volumes.api_conventions import NAME, Op, Request
from kilonova.embedded.volumes.backend import UPLOADING, get_volume_filename
from kilonova.embedded.volumes.create import extract_image_properties
from kilonova.embedded.volumes.errors import InvalidStatus, NotServed
from kilonova.embedded.volumes.volumes import VOLUME, update_volume
from kilonova.http.fields import Bool, Enum, Field, Obj
from kilonova.sql.connection import Connection

_ACTION = "os-volume_upload_image"
_DEFAULTS = {"disk_format": "raw", "container_format": "bare", "visibility": "private", "protected": False}


def _upload(req: Request) -> Row:
    """Copy a volume into a new image. Only volumes of QEMU guests have data."""
    with req.api.database.read() as c:
        volume = _load_volume(c, req)
    if req.api.image_service is None:
        raise NotServed(path=_ACTION, why="the simulated backend holds no bytes")
    images, name = req.api.image_service.as_user(req.ctx), req.body["image_name"]
    options = {key: req.body.get(key) or default for key, default in _DEFAULTS.items()}
    image = images.create(extract_image_properties(volume["image_metadata"] or {}) | options | {"name": name})["id"]

    def begin(c: Connection) -> None:
        req.api.backend.queue(c, "upload", volume, get_volume_filename(_load_volume(c, req, lock=True)), image)
        update_volume(c, volume["id"], status=UPLOADING)

    try:
        commit(get_caller(req), begin)
    except Exception:
        images.delete(image)
        raise
    summary = {key: volume[key] for key in ("id", "size", "volume_type")} | {
        "display_description": volume["description"]
    }
    state = {"status": UPLOADING, "updated_at": clock.iso_micro(clock.utcnow()), "image_id": image, "image_name": name}
    return {_ACTION: summary | options | state}


def _load_volume(c: Connection, req: Request, *, lock: bool = False) -> Row:
    volume = fetch(c, get_caller(req), VOLUME, req.path["id"], lock=lock)
    allowed = ("available", "in-use") if req.body.get("force") else ("available",)
    if volume["status"] not in allowed:
        raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(allowed), now=volume["status"])
    VOLUME.derive(c, [volume])
    return volume


_BODY = Obj(
    Field("image_name", NAME, required=True),
    Field("force", Bool()),
    Field("disk_format", Enum("raw", "qcow2", "vmdk", "vdi", "vhd", "vhdx")),
    Field("container_format", Enum("bare")),
    Field("visibility", Enum("private", "shared", "community", "public")),
    Field("protected", Bool()),
)
OPS: tuple[Op, ...] = (
    Op("POST", "/volumes/{id}/action", _upload, policy="volume_extension:volume_actions:upload_image", action=_ACTION,
       body=_BODY, errors=(409, 501), ok=202),
)  # fmt: skip
