"""The Glance record of a server snapshot, with the properties inherited from the server's image."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from kilonova.compute import images
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.server import Server

_NEVER_INHERITED: Final = frozenset((
    "cinder_encryption_key_id", "cinder_encryption_key_deletion_policy", "img_signature", "img_signature_hash_method",
    "img_signature_key_type", "img_signature_certificate_uuid", "backup_type",
))  # fmt: skip
"""Properties that are specific to one image's data, so snapshots never inherit them."""
_RESERVED_PREFIX: Final = "os_glance"
"""Glance rejects properties with this prefix."""


class MinimumInvalid(Invalid):
    """The metadata of a new image has a min_ram or min_disk that Glance would reject."""

    code, message = "minimum_invalid", "Invalid {key} {value!r}: it must be a whole number from 0 to 999999999."


def parse_minimums(metadata: Mapping[str, str]) -> dict[str, int]:
    """Parse min_ram and min_disk from the metadata of a new image. Raises MinimumInvalid."""
    given = {key: metadata[key] for key in ("min_ram", "min_disk") if key in metadata}
    for key, value in given.items():
        if not re.fullmatch("[0-9]{1,9}", value):
            raise MinimumInvalid(key=key, value=value)
    return {key: int(value) for key, value in given.items()}


def build_image_record(
    api: ApiContext, ctx: Context, server: Server, image: str, name: str, properties: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Build the Glance request body for a private snapshot of a server, owned by the server's project.

    properties: override the inherited properties. Keys that are built-in Glance attributes are dropped, except min_ram,
    and min_disk if it exceeds the inherited value. Raises MinimumInvalid.
    """
    server_properties, requested = server.image_properties, parse_minimums(properties or {})
    dropped = _NEVER_INHERITED.union(api.settings.non_inheritable_image_properties)
    inherited = {key: str(value) for key, value in server_properties.items() if key not in dropped}
    origin = {"instance_uuid": server.uuid, "user_id": ctx.user_id or server.user_id, "image_type": "snapshot"}
    merged = {**inherited, **origin, **(properties or {})}
    return {
        **{
            key: value
            for key, value in merged.items()
            if not (images.is_attribute(key) or key.startswith(_RESERVED_PREFIX))
        },
        "id": image,
        "name": name,
        "owner": server.project_id,
        "visibility": "private",
        "min_ram": requested.get("min_ram", int(server_properties.get("min_ram") or 0)),
        "min_disk": max(int(server_properties.get("min_disk") or 0), server.root_gb, requested.get("min_disk", 0)),
    }
