"""Glance images as servers use them: lookup, properties, and checks against a flavor."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from kilonova.clients.images import ImageNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core import image_properties
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.image_properties import ImagePropertyInvalid, get_boot_images, is_true
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec

GIB = 1024**3

_FIELDS = frozenset((
    "id", "name", "status", "visibility", "owner", "size", "virtual_size", "min_disk", "min_ram", "disk_format",
    "container_format", "checksum", "os_hash_algo", "os_hash_value", "os_hidden", "protected", "tags", "created_at",
    "updated_at", "self", "file", "schema", "direct_url", "locations", "stores",
))  # fmt: skip
_VOLUME_FIELDS = frozenset(
    ("min_ram", "min_disk", "size", "disk_format", "container_format", "image_id", "image_name", "checksum")
)

FILTERS = {
    "name": "name", "status": "status", "changes-since": "updated_at", "server": "instance_uuid", "type": "image_type",
    "minRam": "min_ram", "minDisk": "min_disk",
}  # fmt: skip
"""Maps the Compute API's image filters to Glance's query parameters."""
_PROPERTY_PREFIX = "property-"

BLOCK_DEVICE_PROPERTIES = frozenset(
    ("img_block_device_mapping", "img_mappings", "mappings", "block_device_mapping", "bdm_v2")
)
"""Image properties that are not copied to a server: they describe block devices."""


class ImageUnusable(Invalid):
    """A request names an image that does not exist, is hidden from the caller, or is not active."""

    code, message = "image_unusable", "Image {image} {why}."


class OffsetUnsupported(Invalid):
    """A list of images was requested with an offset, which Glance does not have."""

    code, message = "offset_unsupported", "Images cannot be listed from an offset. Use marker."


class FlavorTooSmall(Invalid):
    """The image needs more memory or disk than the flavor or the root volume has."""

    code = "flavor_too_small"
    message = "{what} is too small for image {image}: it needs {need}, there is {has}."


def to_spec(record: dict[str, Any]) -> ImageSpec:
    """Convert a Glance image record to the ImageSpec that is stored with a server."""
    return ImageSpec(
        id=record["id"],
        name=record.get("name"),
        status=record.get("status", "active"),
        size=int(record.get("size") or 0),
        min_ram=int(record.get("min_ram") or 0),
        min_disk=int(record.get("min_disk") or 0),
        disk_format=record.get("disk_format"),
        container_format=record.get("container_format"),
        checksum=record.get("checksum"),
        owner=record.get("owner"),
        properties=get_properties(record),
    )


def is_attribute(key: str) -> bool:
    """Return whether a key is a built-in Glance image attribute rather than a custom property."""
    return key in _FIELDS


def get_properties(record: dict[str, Any]) -> dict[str, Any]:
    """Return an image's custom properties: all keys that are not built-in Glance attributes."""
    return {key: value for key, value in record.items() if key not in _FIELDS and value is not None}


def fetch_image(api: ApiContext, ctx: Context, image_id: str) -> dict[str, Any]:
    """Fetch an image from Glance with the caller's token. Raises ImageNotFound."""
    return api.images.as_user(ctx).show(image_id)


def delete(api: ApiContext, ctx: Context, image_id: str) -> None:
    """Delete an image. Raises ImageNotFound, ImageConflict if it is in use, and RemoteForbidden if it is protected."""
    if not api.images.as_user(ctx).delete(image_id):
        raise ImageNotFound(image=image_id)


def list_records(api: ApiContext, ctx: Context, filters: Mapping[str, Any], limit: int) -> list[dict[str, Any]]:
    """List the Glance images that match the filters.

    filters: the names in FILTERS, `property-NAME`, and `marker` for pagination. Raises OffsetUnsupported.
    """
    if filters.get("offset"):
        raise OffsetUnsupported
    query: dict[str, Any] = {}
    for name, value in filters.items():
        if name in FILTERS:
            query[FILTERS[name]] = _translate_filter_value(name, str(value))
        elif name.startswith(_PROPERTY_PREFIX):
            query[name.removeprefix(_PROPERTY_PREFIX)] = value
    query |= {"limit": limit, "marker": filters.get("marker") or None}
    return api.images.as_user(ctx).list_images(**query)


def _translate_filter_value(name: str, value: str) -> str:
    if name == "changes-since":
        return f"gte:{value}"
    return value.lower() if name == "status" else value.rpartition("/")[2] if name == "server" else value


def get_auto_disk_config(record: dict[str, Any]) -> bool | None:
    """Return the image's `auto_disk_config`, which is stored as text; None if it has none."""
    value = record.get("auto_disk_config")
    return None if value is None else is_true(value)


def get_for_boot(api: ApiContext, ctx: Context, image_id: str) -> ImageSpec:
    """Return the image for the root disk of a new or rebuilt server. Raises ImageUnusable and ImagePropertyInvalid."""
    record = fetch_active(api, ctx, image_id)
    image_properties.check(record)
    check_boot_images(api, ctx, record)
    return to_spec(record)


def fetch_active(api: ApiContext, ctx: Context, image_id: str) -> dict[str, Any]:
    """Fetch an image whose data is needed. Raises ImageUnusable."""
    record = fetch_existing(api, ctx, image_id)
    if record.get("status") != "active":
        raise ImageUnusable(image=image_id, why=f"is not active but {record.get('status')}")
    return record


def fetch_existing(api: ApiContext, ctx: Context, image_id: str) -> dict[str, Any]:
    """Fetch an image that a request's body names. Raises ImageUnusable if the caller cannot see it."""
    try:
        return fetch_image(api, ctx, image_id)
    except (ImageNotFound, Forbidden):
        raise ImageUnusable(image=image_id, why="could not be found") from None


def from_volume(volume: Mapping[str, Any]) -> ImageSpec:
    """Return the image that a volume's `volume_image_metadata` describes. Raises ImagePropertyInvalid."""
    metadata: dict[str, Any] = volume.get("volume_image_metadata") or {}
    image_properties.check(metadata)
    return ImageSpec(
        min_ram=_parse_minimum(metadata, "min_ram"),
        min_disk=_parse_minimum(metadata, "min_disk"),
        disk_format=metadata.get("disk_format"),
        container_format=metadata.get("container_format"),
        properties={key: value for key, value in metadata.items() if key not in _VOLUME_FIELDS},
    )


def _parse_minimum(metadata: Mapping[str, Any], name: str) -> int:
    with suppress(ValueError):
        if abs(minimum := int(metadata.get(name) or 0)) < 2**31:
            return minimum
    raise ImagePropertyInvalid(name=name, value=str(metadata[name])[:255], valid="a 32-bit integer")


def check_boot_images(api: ApiContext, ctx: Context, image: dict[str, Any]) -> None:
    """Raise ImageUnusable unless the caller can see the image's kernel and ramdisk images.

    The check is needed because compute hosts can read every image.
    """
    for role, image_id in get_boot_images(image).items():
        try:
            fetch_image(api, ctx, image_id)
        except (ImageNotFound, Forbidden):
            raise ImageUnusable(
                image=image["id"], why=f"names the {role} {image_id}, which could not be found"
            ) from None


def check_use(image: ImageSpec, *, is_bfv: bool, resized: bool) -> None:
    """Raise ImageUnusable if the image's encryption or disk config rules out the requested boot.

    is_bfv: the root disk is a volume.
    resized: the request has OS-DCF:diskConfig=AUTO, which resizes the partition.
    """
    if not is_bfv and image.properties.get("cinder_encryption_key_id"):
        raise ImageUnusable(
            image=image.id, why="is of an encrypted volume: have a volume made of it and boot from that"
        )
    if resized and str(image.properties.get("auto_disk_config")).strip().lower() == "disabled":
        raise ImageUnusable(image=image.id, why="has automatic disk configuration (OS-DCF:diskConfig=AUTO) disabled")


def check_fits(image: ImageSpec, flavor: FlavorSpec, *, root_gb: int | None, is_bfv: bool = False) -> None:
    """Raise FlavorTooSmall if the image needs more memory or root disk. root_gb: in GiB; None skips the disk."""
    if flavor.memory_mb < image.min_ram:
        need, has = f"{image.min_ram} MiB", f"{flavor.memory_mb} MiB"
        raise FlavorTooSmall(what="Flavor's memory", image=image.id, need=need, has=has)
    if not root_gb:  # a root disk of 0 GiB is made as large as the image
        return
    what = "The root volume" if is_bfv else "Flavor's disk"
    if image.min_disk > root_gb:
        raise FlavorTooSmall(what=what, image=image.id, need=f"{image.min_disk} GiB", has=f"{root_gb} GiB")
    if image.size > root_gb * GIB:
        raise FlavorTooSmall(what=what, image=image.id, need=f"{image.size} bytes", has=f"{root_gb} GiB")


def build_system_metadata(image: ImageSpec) -> dict[str, Any]:
    """Build a server's `image_*` system metadata from its image.

    It holds the properties, truncated to 255 characters, and the fields that a rebuild needs.
    """
    metadata = {
        f"image_{key}": str(value)[:255]
        for key, value in image.properties.items()
        if key not in BLOCK_DEVICE_PROPERTIES
    }
    fields = {
        "min_ram": image.min_ram,
        "min_disk": image.min_disk,
        "disk_format": image.disk_format,
        "container_format": image.container_format,
        "base_image_ref": image.id,
    }
    return metadata | {f"image_{key}": str(value) for key, value in fields.items() if value is not None}
