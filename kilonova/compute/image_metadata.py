"""Image metadata (custom Glance properties), for the Compute API's image proxy."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from kilonova.compute import images
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.metadata import MetadataItemNotFound, check_quota
from kilonova.core.context import Context
from kilonova.core.errors import Invalid


class MetadataKeyReserved(Invalid):
    """The key is a reserved image attribute, such as `status` or `min_ram`, and cannot be used as metadata."""

    code, message = "not_metadata", "{key!r} is an attribute of the image itself, and cannot be a key of its metadata."


def get_all(api: ApiContext, ctx: Context, image_id: str) -> dict[str, str]:
    """Return the metadata of an image. Raises ImageNotFound."""
    return images.get_properties(images.fetch_image(api, ctx, image_id))


def get_item(api: ApiContext, ctx: Context, image_id: str, key: str) -> str:
    """Return the value of one image metadata key. Raises ImageNotFound and MetadataItemNotFound."""
    metadata = get_all(api, ctx, image_id)
    if key not in metadata:
        raise MetadataItemNotFound
    return metadata[key]


def merge(api: ApiContext, ctx: Context, image_id: str, metadata: Mapping[str, str]) -> dict[str, str]:
    """Set the given image metadata keys, keep the others, and return all metadata. Raises as `replace` does."""
    return _change(api, ctx, image_id, lambda before: {**before, **metadata})


def replace(api: ApiContext, ctx: Context, image_id: str, metadata: Mapping[str, str]) -> dict[str, str]:
    """Replace all metadata of an image.

    Raises ImageNotFound, MetadataKeyReserved, MetadataOverQuota and RemoteForbidden.
    """
    return _change(api, ctx, image_id, lambda before: dict(metadata))


def remove(api: ApiContext, ctx: Context, image_id: str, key: str) -> None:
    """Remove an image metadata key. Raises ImageNotFound, MetadataItemNotFound and RemoteForbidden."""

    def without(before: dict[str, str]) -> dict[str, str]:
        if key not in before:
            raise MetadataItemNotFound
        return {name: value for name, value in before.items() if name != key}

    _change(api, ctx, image_id, without)


def _change(
    api: ApiContext, ctx: Context, image_id: str, change: Callable[[dict[str, str]], dict[str, str]]
) -> dict[str, str]:
    before = get_all(api, ctx, image_id)
    after = change(before)
    changes = {key: value for key, value in after.items() if before.get(key) != value}
    for key in changes:
        if images.is_attribute(key):
            raise MetadataKeyReserved(key=key)
    check_quota(api, ctx, after)
    return images.get_properties(api.images.as_user(ctx).update(image_id, changes, before.keys() - after.keys()))
