"""The `os-volume_upload_image` action, which copies a volume to a new image.

A volume with data is copied in a background job. A simulated volume becomes a placeholder image at once.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from kilonova.clients.images import Images
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.disk_images.files import GIB
from kilonova.embedded.database_access import Row
from kilonova.embedded.images import placeholders
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import get_caller
from kilonova.embedded.volumes import source_images
from kilonova.embedded.volumes.api_conventions import FLAG, NAME, Op, Request
from kilonova.embedded.volumes.backend import UPLOADING, get_volume_filename
from kilonova.embedded.volumes.errors import InvalidInput, InvalidStatus, NotServed
from kilonova.embedded.volumes.tables import types
from kilonova.embedded.volumes.volume_types import TYPE
from kilonova.embedded.volumes.volumes import VOLUME, update_volume
from kilonova.http.fields import Enum, Field, Obj
from kilonova.sql.connection import Connection

_ACTION = "os-volume_upload_image"
_PUBLIC = "volume_extension:volume_actions:upload_public"
_FORMATS = {"disk_format": "raw", "container_format": "bare"}
_ACCESS = {"visibility": "private", "protected": False}


def _upload(req: Request) -> Row:
    options = _FORMATS | (_ACCESS if req.flag("access") else {})
    options = {key: req.body.get(key, default) for key, default in options.items()}
    with req.api.database.read() as c:
        volume = _load_volume(c, req)
        kind = types.get(c, volume["type_id"]) or {}
    if options.get("visibility") == "public":
        req.authorize(_PUBLIC)
    if req.api.image_service is None:
        raise NotServed(path=_ACTION, why="it has no image service")
    images = req.api.image_service.as_user(req.ctx)
    record = (
        source_images.extract_properties(volume["image_metadata"] or {}) | options | {"name": req.body["image_name"]}
    )
    with _report_refusal():
        image = (_start_copy if req.api.backend.has_data else _create_placeholder)(req, images, volume, record)
    return {
        _ACTION: {key: volume[key] for key in ("id", "size")}
        | {key: image[key] for key in (*_FORMATS, *_ACCESS)}
        | {"display_description": volume["description"], "volume_type": _render_type(kind, req), "status": UPLOADING}
        | {"updated_at": clock.iso_micro(clock.utcnow()), "image_id": image["id"], "image_name": image["name"]}
    }


def _start_copy(req: Request, images: Images, volume: Row, record: Row) -> Row:
    def begin(c: Connection) -> None:
        req.api.backend.queue(c, "upload", volume, get_volume_filename(_load_volume(c, req, lock=True)), image["id"])
        update_volume(c, volume["id"], status=UPLOADING)

    with _create_image(images, record) as image:
        commit(get_caller(req), begin)
    return image


def _create_placeholder(req: Request, images: Images, volume: Row, record: Row) -> Row:
    """Create an active image without content, which needs as large a disk as a copy of the volume would."""
    if record["disk_format"] in placeholders.WITHOUT_SIZE:
        record = record | {"min_disk": volume["size"]}
    with _create_image(images, record) as image:
        images.upload(image["id"], placeholders.BUILDERS[record["disk_format"]](volume["size"] * GIB))
    return image


@contextmanager
def _create_image(images: Images, record: Row) -> Iterator[Row]:
    """Create an image without data, and delete it if the block fails."""
    image = images.create(record)
    try:
        yield image
    except Exception:
        with suppress(KilonovaError):
            images.update(image["id"], {"protected": False})
            images.delete(image["id"])
        raise


@contextmanager
def _report_refusal() -> Iterator[None]:
    """Turn the image service's refusal into InvalidInput: Cinder answers 400, whatever the reason."""
    try:
        yield
    except KilonovaError as error:
        if error.status >= 500 or isinstance(error, InvalidStatus):
            raise
        raise InvalidInput(f"The image service has refused the image: {error.text}") from error


def _load_volume(c: Connection, req: Request, *, lock: bool = False) -> Row:
    """Return the request's volume. As with Cinder's default of `enable_force_upload`, `force` has no effect."""
    volume = fetch(c, get_caller(req), VOLUME, req.path["id"], lock=lock)
    if volume["status"] != "available":
        raise InvalidStatus(what="volume", id=volume["id"], wanted="available, also with force", now=volume["status"])
    return volume


def _render_type(kind: Row, req: Request) -> Row:
    times = {name: clock.iso_micro(kind[name]) for name in ("created_at", "updated_at")}
    return TYPE.view.render(kind, req, "update") | times | {"qos_specs_id": None, "deleted": False, "deleted_at": None}


_BODY = Obj(
    Field("image_name", NAME, required=True),
    Field("force", FLAG),
    Field("disk_format", Enum(*placeholders.BUILDERS)),
    Field("container_format", Enum("bare", "ovf", "ova", "docker", "ami", "ari", "aki")),
    Field("visibility", Enum("private", "shared", "community", "public"), since="3.1"),
    Field("protected", FLAG, since="3.1"),
)
OPS: tuple[Op, ...] = (
    Op("POST", "/volumes/{id}/action", _upload, policy="volume_extension:volume_actions:upload_image", action=_ACTION,
       also=(_PUBLIC,), body=_BODY, flags={"access": "3.1"}, errors=(409, 501), ok=202),
)  # fmt: skip
