"""The default images of a new deployment: two empty disks without an operating system."""

from __future__ import annotations

import io
from collections.abc import Collection

from kilonova.embedded.images.app import build_image_row
from kilonova.embedded.images.placeholders import build_empty_qcow2
from kilonova.embedded.images.records import ImageContext
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.images.uploads import store_image_data

_MIB = 1024 * 1024
_DESCRIPTION = "A placeholder: an empty disk of {size} MiB without an operating system"

# (name, MiB). Client suites look for a small qcow2 image named cirros-…-disk, and for a second one.
DEFAULT_IMAGES = (("cirros-0.6.3-x86_64-disk", 112), ("blank-x86_64-disk", 16))


def bootstrap(api: ImageContext, *, owner: str, omit: Collection[str] = ()) -> None:
    """Create any missing default images, except those named in `omit`, as public images of the project `owner`."""
    for name, size in (image for image in DEFAULT_IMAGES if image[0] not in omit):
        with api.database.write() as connection:
            row = next(iter(IMAGES.find(connection, {"name": name, "owner": owner})), None)
            if row is None:
                body = {
                    "name": name,
                    "visibility": "public",
                    "disk_format": "qcow2",
                    "container_format": "bare",
                    "description": _DESCRIPTION.format(size=size),
                    "architecture": "x86_64",
                }
                row = build_image_row(body, owner)
                IMAGES.insert(connection, row)
            # The image is also queued if an earlier start was interrupted before the upload.
            empty = IMAGES.update(connection, {"id": row["id"], "status": "queued"}, {"status": "saving"})
        if empty:
            store_image_data(api, row, io.BytesIO(build_empty_qcow2(size * _MIB)), virtual_size=size * _MIB)
