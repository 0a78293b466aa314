"""The record of an image that is taken of a server: what it inherits from the server's own image."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from kilonova.compute import images
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import Invalid
from kilonova.core.server import Server

_NEVER_INHERITED: Final = frozenset((
    "cinder_encryption_key_id", "cinder_encryption_key_deletion_policy", "img_signature", "img_signature_hash_method",
    "img_signature_key_type", "img_signature_certificate_uuid", "backup_type",
))  # fmt: skip
"""Properties that are true of one image's bytes only."""
_RESERVED: Final = "os_glance"
"""The image service refuses properties that begin so."""


class MinimumInvalid(Invalid):
    """The metadata of a new image has a min_ram or min_disk that the image service would refuse."""

    code, message = "minimum_invalid", "Invalid {key} {value!r}: it must be a whole number from 0 to 999999999."


def minimums(metadata: Mapping[str, str]) -> dict[str, int]:
    """Return the min_ram and min_disk in the metadata of a new image. Raises MinimumInvalid."""
    given = {key: metadata[key] for key in ("min_ram", "min_disk") if key in metadata}
    for key, value in given.items():
        if not re.fullmatch("[0-9]{1,9}", value):
            raise MinimumInvalid(key=key, value=value)
    return {key: int(value) for key, value in given.items()}


def record_of(
    api: ApiContext, server: Server, image: str, name: str, properties: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Return the body that creates a private snapshot of a server in its project.

    properties: they override inherited ones. Those named like a field of the image service are left out, except for
    min_ram, and a min_disk above the inherited one. Raises MinimumInvalid.
    """
    own, asked = server.image_properties, minimums(properties or {})
    dropped = _NEVER_INHERITED.union(api.settings.non_inheritable_image_properties)
    inherited = {key: str(value) for key, value in own.items() if key not in dropped}
    origin = {"instance_uuid": server.uuid, "user_id": server.user_id, "image_type": "snapshot"}
    every = {**inherited, **origin, **(properties or {})}
    return {
        **{key: value for key, value in every.items() if not (images.is_attribute(key) or key.startswith(_RESERVED))},
        "id": image,
        "name": name,
        "owner": server.project_id,
        "visibility": "private",
        "min_ram": asked.get("min_ram", int(own.get("min_ram") or 0)),
        "min_disk": max(int(own.get("min_disk") or 0), server.root_gb, asked.get("min_disk", 0)),
    }
