"""The images from which volumes get their data, and the image metadata that a volume keeps."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from kilonova.core import ids, json
from kilonova.core.errors import Invalid, NotFound
from kilonova.embedded.volumes.api_conventions import Request
from kilonova.embedded.volumes.errors import AmbiguousImage, InvalidInput

Image = Mapping[str, Any]

_GIB = 1 << 30
_IMAGE_KEYS = ("container_format", "disk_format", "min_disk", "min_ram", "size", "checksum")
_IMAGE_OWN = frozenset((
    "id", "name", "status", "visibility", "owner", "tags", "created_at", "updated_at", "self", "file", "schema",
    "protected", "os_hidden", "virtual_size", "os_hash_algo", "os_hash_value", "locations", "direct_url", "stores",
    *_IMAGE_KEYS))  # fmt: skip
_NOT_INHERITED = ("os_glance", "img_signature", "signature_verified")


def find(req: Request, reference: str) -> Image:
    """Fetch an image by its id, URL or name, with the caller's token. Raises InvalidInput or AmbiguousImage."""
    if ids.is_uuid_like(key := reference.rpartition("/")[2]):
        with suppress(NotFound):
            return req.api.images(req.ctx, key)
    named: list[Image] = []
    if req.api.image_service is not None:
        with suppress(Invalid):
            named += req.api.image_service.as_user(req.ctx).list_images(name=reference, limit=2)
    if len(named) > 1:
        raise AmbiguousImage(name=reference)
    if not named:
        raise InvalidInput(f"Invalid imageRef: image {reference} could not be found.")
    return named[0]


def check(image: Image, size: int) -> None:
    """Raise InvalidInput unless an image is active, and fits into a volume of this size in GB."""
    if image["status"] != "active":
        raise InvalidInput(f"Image {image['id']} is {image['status']}, not active.")
    largest = max(image.get("size") or 0, image.get("virtual_size") or 0)
    needed = max(int(image.get("min_disk") or 0), -(-largest // _GIB))
    if size < needed:
        raise InvalidInput(f"The size {size} GB is too small for the image, which needs {needed} GB.")


def find_root_snapshot(image: Image) -> str | None:
    """Return the root volume snapshot's id if the image is of a volume-backed server, else None.

    Such an image is empty; its `block_device_mapping` names the snapshot that has the data.
    """
    with suppress(ValueError, TypeError, LookupError, RecursionError):  # users can set the property to anything
        for disk in json.loads(image["block_device_mapping"]):
            if disk["source_type"] == "snapshot" and disk.get("boot_index") == 0:
                return str(disk["snapshot_id"])
    return None


def build_metadata(image: Image) -> dict[str, str]:
    """Return the image metadata to store on a volume created from the image; booting from it needs them."""
    metadata = {name: value for name, value in image.items() if name not in _IMAGE_OWN and isinstance(value, str)}
    metadata |= {name: str(image[name]) for name in _IMAGE_KEYS if image.get(name) is not None}
    return metadata | {"image_id": image["id"]} | ({"image_name": image["name"]} if image.get("name") else {})


def extract_properties(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the custom properties in a volume's image metadata, which an image of the volume inherits."""
    dropped = _IMAGE_OWN | {"image_id", "image_name"}
    return {
        name: value for name, value in metadata.items() if name not in dropped and not name.startswith(_NOT_INHERITED)
    }
