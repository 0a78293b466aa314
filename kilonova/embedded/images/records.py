"""Image records: their attributes, validation, API representation and visibility to callers."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid, KilonovaError, NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.images.file_store import ImageFiles
from kilonova.embedded.images.policy import is_admin, is_allowed
from kilonova.embedded.images.tables import IMAGES, MEMBERS
from kilonova.embedded.resource.definition import Attribute
from kilonova.http import operation
from kilonova.http.fields import Arr, Bool, Enum, Field, Int, Obj, Str
from kilonova.http.views import Getter, View
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

STAGED = "uploading"
"""The status of an image whose data is complete, and waits for the import request."""
_RESERVED = ("location", "deleted", "deleted_at")
VISIBILITIES = ("public", "private", "shared", "community")
DISK_FORMATS = (None, "ami", "ari", "aki", "vhd", "vhdx", "vmdk", "raw", "qcow2", "vdi", "iso", "ploop")
CONTAINER_FORMATS = (None, "ami", "ari", "aki", "bare", "ovf", "ova", "docker", "compressed")

MAX_PROPERTIES, MAX_TAGS, MAX_MEMBERS = 128, 128, 128  # of one image; Glance's defaults
MAX_PROPERTY_TEXT = 65536
"""Maximum total characters in the names and values of an image's custom properties, which every list reads."""

_SIZE = Int(0, 2147483647, strict=True)
TEXT_PATTERN = r"^[\x01-\uffff]*$"
"""Glance's tables hold no characters of four bytes, such as emoji."""
_ID = Str(pattern=r"^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$", format="uuid")


def _build_time_getter(name: str) -> Getter:
    return lambda row, req: clock.iso_z(row[name])


def _build_hash_getter(name: str) -> Getter:
    """Return a getter for a checksum, which staged data have only after their import."""
    return lambda row, req: None if row["status"] == STAGED else row[name]


def _build_path_getter(end: str) -> Getter:
    """Return a getter for an image's URL path plus `end`, relative to the service's prefix as in Glance."""
    return lambda row, req: f"/v2/images/{row['id']}{end}"


ATTRIBUTES = (
    Attribute("id"),
    Attribute("name", Str(max=255, pattern=TEXT_PATTERN, null=True)),
    Attribute("status"),
    Attribute("visibility", Enum(*VISIBILITIES), "shared"),
    Attribute("owner", Str(max=255, pattern=TEXT_PATTERN, null=True)),
    Attribute("size"),
    Attribute("virtual_size"),
    Attribute("min_disk", _SIZE, 0),
    Attribute("min_ram", _SIZE, 0),
    Attribute("disk_format", Enum(*DISK_FORMATS)),
    Attribute("container_format", Enum(*CONTAINER_FORMATS)),
    *(Attribute(name, get=_build_hash_getter(name)) for name in ("checksum", "os_hash_algo", "os_hash_value")),
    Attribute("os_hidden", Bool(strict=True), False),
    Attribute("protected", Bool(strict=True), False),
    Attribute("tags", Arr(Str(max=255, pattern=TEXT_PATTERN)), []),
    Attribute("created_at", get=_build_time_getter("created_at")),
    Attribute("updated_at", get=_build_time_getter("updated_at")),
    Attribute("self", column="", get=_build_path_getter("")),
    Attribute("file", column="", get=_build_path_getter("/file")),
    Attribute("schema", column="", default="/v2/schemas/image"),
    *(Attribute(name, column="", at={}) for name in ("direct_url", "locations", "stores", *_RESERVED)),
)
"""The standard attributes of an image. Clients may also set custom properties with string values."""
SETTABLE = {attribute.name: attribute.type for attribute in ATTRIBUTES if attribute.type is not None}
READ_ONLY = tuple(attribute.name for attribute in ATTRIBUTES if attribute.type is None)
DEFAULTS: Row = {attribute.stored: attribute.default for attribute in ATTRIBUTES if attribute.stored}
_STATUSES = ("queued", "saving", "active", "killed", "deleted", STAGED, "importing", "pending_delete", "deactivated")
_CHECKED = (
    Field("status", Enum(*_STATUSES)),
    *(Field(n, Int(strict=True, null=True)) for n in ("size", "virtual_size")),
)
"""Read-only attributes for which an impossible value gets 400, and not 403."""
CREATE = Obj(Field("id", _ID), *_CHECKED, *(Field(name, kind) for name, kind in SETTABLE.items()), open=True)
VIEW = View("image", *(attribute.to_output() for attribute in ATTRIBUTES))


class ImageNotFound(NotFound):
    code, message = "image_not_found", "No image found with ID {id}."


class ReadOnly(Forbidden):
    code, message = "read_only", "Attribute '{name}' is read-only."


class OwnerChangeForbidden(Forbidden):
    code, message = "not_yours", "You are not permitted to {what} this image."


class Protected(Forbidden):
    code, message = "protected", "Image {id} is protected and cannot be deleted."


class BadProperty(Invalid):
    code = "bad_property"
    message = "Property {name!r} must have a name of up to 255 characters, a text as its value, and no null or emoji."


class LimitExceeded(KilonovaError):
    status, code, message = 413, "too_many", "An image can have at most {limit} {what}; this would make {count}."


Limits = Callable[[str], Mapping[str, int]]
"""A function that takes a project id and returns its unified limits by name."""


@dataclass(frozen=True)
class ImageContext:
    """The image service's shared dependencies: database, file store and source of limits."""

    database: Database
    files: ImageFiles
    limits: Limits


Op = operation.Op[ImageContext, Any]
Request = operation.Request[ImageContext, Any]
"""Operations of the image service, and the requests that their handlers take."""


def owns(ctx: Context, row: Row) -> bool:
    """Return whether the caller's project owns the image, or the caller is an administrator."""
    return is_admin(ctx) or (row["owner"] is not None and row["owner"] == ctx.project_id)


def find(connection: Connection, ctx: Context, image_id: str) -> Row:
    """Return an image's row. Raises ImageNotFound if it does not exist or the caller may not see it."""
    row = IMAGES.get(connection, image_id) if is_allowed("get_image", ctx) else None
    if row is None or not (owns(ctx, row) or _is_visible_to(connection, ctx.project_id, row)):
        raise ImageNotFound(id=image_id)
    return row


def _is_visible_to(connection: Connection, project: str | None, row: Row) -> bool:
    """Return whether a project other than the owner can see the image, regardless of its member status."""
    if row["visibility"] == "shared" and project is not None:
        return bool(MEMBERS.find(connection, {"image_id": row["id"], "member_id": project}))
    return row["visibility"] in ("public", "community")


def load_target_image(req: Request) -> Row:
    """Load the image in the URL path as a policy target, with its owner as `project_id`.

    Raises ImageNotFound if it does not exist or the caller may not see it.
    """
    with req.api.database.read() as connection:
        row = find(connection, req.ctx, req.path["id"])
    return {**row, "project_id": row["owner"]}


def reload_image(connection: Connection, req: Request) -> Row:
    """Reload the request's image in this transaction. Raises ImageNotFound if it has been deleted."""
    row = IMAGES.get(connection, req.target["id"])
    if row is None:
        raise ImageNotFound(id=req.target["id"])
    return row


def check_allowed(req: Request, changes: Mapping[str, Any]) -> None:
    """Reject changes that only administrators may make: making an image public or changing its owner."""
    if changes.get("visibility") == "public":
        req.authorize("publicize_image")
    if not is_admin(req.ctx) and "owner" in changes and changes["owner"] != req.ctx.project_id:
        raise OwnerChangeForbidden(what="give away")


def check_bounds(values: Row) -> None:
    """Raise LimitExceeded if an image would have too many tags, properties or property characters."""
    properties = values.get("properties", {})
    text = sum(len(name) + len(value) for name, value in properties.items())
    for what, count, limit in (
        ("tags", len(values.get("tags", ())), MAX_TAGS),
        ("properties", len(properties), MAX_PROPERTIES),
        ("characters in its properties", text, MAX_PROPERTY_TEXT),
    ):
        if count > limit:
            raise LimitExceeded(what=what, count=count, limit=limit)


def check_property(name: str, value: Any) -> None:
    """Raise ReadOnly for a property name that Glance reserves, or BadProperty for an invalid property."""
    if name.startswith("os_glance"):
        raise ReadOnly(name=name)
    if len(name) > 255 or not isinstance(value, str) or not re.match(TEXT_PATTERN, name + value):
        raise BadProperty(name=name)


def add_updated_at(changes: Row) -> Row:
    """Return a copy of the changes with `updated_at` set to now."""
    return {**changes, "updated_at": clock.utcnow()}


def render_image(req: Request, row: Row) -> Row:
    """Return an image's API representation, with its custom properties as top-level keys."""
    return {**row["properties"], **VIEW.render(row, req)}
