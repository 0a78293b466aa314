"""Downloads an image from the image service, validates it, and converts it to a raw file."""

from __future__ import annotations

import errno
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

from kilonova.core.image_data import ImageData
from kilonova.disk_images import checks, files, qemu_img
from kilonova.disk_images.checks import ImageRefused


def to_raw(image: ImageData, target: Path, *, limit: int | None = None) -> None:
    """Download and validate an image, and write it as a sparse raw file.

    limit: the maximum virtual size in bytes. Raises ImageRefused, OSError, and the errors of the download.
    """
    format = checks.check_formats(image.disk_format, image.container_format)
    with files.temporary_path(target, ".download") as received:
        files.write(received, _verify_stream(image))
        checks.check(received, image.disk_format, limit=limit)
        if format == "raw":
            received.replace(target)
        else:
            _convert(received, format, target)


def _verify_stream(image: ImageData) -> Iterator[bytes]:
    algorithm, expected = image.checksum or ("sha1", None)
    digest, size = hashlib.new(algorithm, usedforsecurity=False), 0
    for piece in image.pieces:
        digest.update(piece)
        size += len(piece)
        yield piece
    if image.size not in (None, size):
        raise ImageRefused(why=f"the image service sent {size} bytes in place of {image.size}")
    if expected not in (None, digest.hexdigest()):
        raise ImageRefused(why=f"its data do not have the {algorithm} checksum that the image service states")


def _convert(source: Path, format: str, target: Path) -> None:
    # A small file can expand to terabytes.
    files.require_space(
        target, sum(extent.length for extent in qemu_img.list_extents(source, format) if not extent.zero)
    )
    try:
        qemu_img.convert(source, format, target, "raw")
    except qemu_img.ProgramFailed as error:
        if "error while reading" in str(error):
            raise ImageRefused(why="its compressed data are truncated or damaged") from error
        if os.strerror(errno.ENOSPC) in str(error):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)) from error
        raise
