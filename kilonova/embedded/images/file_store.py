"""The file store for image data: one file per image, named by its id and hashed during the upload."""

from __future__ import annotations

import errno
import hashlib
import logging
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Protocol

from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.disk_images import files

LOG = logging.getLogger(__name__)

_CHUNK = 1024 * 1024
_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.ASCII)
_DISK_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT)


class StorageFull(KilonovaError):
    status, code = 413, "storage_full"
    message = "There is no room for the data of image {id}: the storage of images is full. Tell the administrator."


class Source(Protocol):
    """A readable stream of bytes."""

    def read(self, size: int, /) -> bytes: ...


@dataclass(frozen=True)
class ReceivedFile:
    """A received upload in its temporary file: path, size, and hex MD5 and SHA-512."""

    part: Path
    size: int
    md5: str
    sha512: str


class ImageFiles:
    """The directory of image files. File names must be UUIDs, which prevents path traversal."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._directory = directory

    def path(self, image_id: str) -> Path:
        """Return the path of an image's file. Raises ValueError for anything but a UUID."""
        if not _ID.fullmatch(image_id):
            raise ValueError(image_id)
        return self._directory / image_id

    def receive(self, image_id: str, source: Source) -> ReceivedFile:
        """Write an upload to a temporary file next to the final one; call `commit` or `discard` afterwards.

        Raises StorageFull if the disk is full. After any error the temporary file is removed.
        """
        unique = ids.secret_bytes(16).hex()  # unseeded: an upload from before a reset may still be running
        part = self.path(image_id).with_suffix(f".{unique}.part")
        md5, sha512, size = hashlib.md5(usedforsecurity=False), hashlib.sha512(), 0
        try:
            with part.open("xb") as out:
                while chunk := source.read(_CHUNK):
                    md5.update(chunk)
                    sha512.update(chunk)
                    size += len(chunk)
                    files.append(out, chunk)
                out.truncate()
                os.fsync(out.fileno())  # an active image's data must survive a power failure
        except BaseException as error:
            part.unlink(missing_ok=True)
            if isinstance(error, OSError) and error.errno in _DISK_FULL_ERRNOS:
                LOG.error("The storage of images is full: %s", error)
                raise StorageFull(id=image_id) from error
            raise
        return ReceivedFile(part, size, md5.hexdigest(), sha512.hexdigest())

    def commit(self, image_id: str, stored: ReceivedFile) -> None:
        """Rename the temporary file to the image's file. Raises FileNotFoundError if a reset has removed it."""
        stored.part.replace(self.path(image_id))

    def discard(self, stored: ReceivedFile) -> None:
        """Delete the temporary file."""
        stored.part.unlink(missing_ok=True)

    def remove(self, image_id: str) -> None:
        """Delete an image's file if it exists."""
        self.path(image_id).unlink(missing_ok=True)

    def read_chunks(self, image_id: str, part: range) -> Iterator[bytes]:
        """Return an iterator over a part of an image's data in chunks. Raises OSError if the file is missing.

        Opens the file at once, so that a concurrent delete does not break the read.
        """
        file = self.path(image_id).open("rb")

        def read() -> Iterator[bytes]:
            with file:
                file.seek(part.start)
                while chunk := file.read(min(_CHUNK, part.stop - file.tell())):
                    yield chunk

        return read()

    def sweep(self, deleted: Callable[[Sequence[str]], Iterable[str]]) -> None:
        """Delete files left behind by a crash: temporary files and the files of deleted images.

        deleted: takes a list of image ids and returns the ids of deleted images.
        """
        for part in self._directory.glob("*.part"):
            part.unlink(missing_ok=True)
        image_ids = [path.name for path in self._directory.iterdir() if _ID.fullmatch(path.name)]
        for image_id in deleted(image_ids):
            self.remove(image_id)
