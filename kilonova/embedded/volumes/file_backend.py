"""The volume backend for QEMU guests: one sparse raw file per volume and per snapshot.

No file depends on another, and a file's format is never probed.
"""

from __future__ import annotations

import errno
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from kilonova.clients.images import Images
from kilonova.core import clock
from kilonova.core.image_data import ImageData
from kilonova.disk_images import checks, download, files, qemu_img
from kilonova.disk_images.files import GIB
from kilonova.embedded.database_access import Row
from kilonova.embedded.volumes.backend import JobKind, get_snapshot_filename, get_volume_filename
from kilonova.embedded.volumes.errors import InvalidInput
from kilonova.embedded.volumes.tables import jobs, snapshots, volumes
from kilonova.sql.connection import Connection

LOG = logging.getLogger(__name__)

_COPY_ATTEMPTS: Final = 20
_TICK: Final = 0.02  # seconds; longer than the resolution of a file's times


class FileBackend:
    """A `Backend` that stores volumes as files, with the idempotent operations that its jobs run.

    images: an image client whose user may access every image.
    """

    has_data = True

    def __init__(self, directory: Path, images: Images) -> None:
        self._directory, self.images = directory.absolute(), images
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.closed = False
        """Once set, no job may replace a file, because the lab may have restored the directory."""

    def connection(self, volume: Row) -> Row:
        path = self._directory / get_volume_filename(volume)
        return {"driver_volume_type": "local", "data": {"volume_id": volume["id"], "device_path": str(path)}}

    def allocate(self, volume: Row) -> None:
        path = self._directory / get_volume_filename(volume)
        try:
            files.grow(path, volume["size"] * GIB)
        except OSError as error:
            if path.exists() and not path.stat().st_size:
                path.unlink()
            if error.errno == errno.EFBIG:
                raise InvalidInput(f"The file system of the volumes has no files of {volume['size']} GB.") from error
            raise
        files.sync(self._directory)

    def queue(self, c: Connection, kind: JobKind, subject: Row, source: str | None, target: str) -> None:
        jobs.insert(c, {"kind": kind, "subject": subject["id"], "source": source, "target": target})

    def remove_orphans(self, c: Connection) -> None:
        """Delete unreferenced temporary and empty files. No request or job may be running.

        A file with data is only reported, because the database may have been restored from an older backup.
        """
        needed = {
            *map(get_volume_filename, volumes.find(c)),
            *(get_snapshot_filename(row["id"]) for row in snapshots.find(c)),
        }
        needed |= {job[side] for job in jobs.find(c) for side in ("source", "target")}
        for path in (*self._directory.glob("volume-*"), *self._directory.glob("snapshot-*")):
            if path.name in needed:
                continue
            if path.suffix == files.PARTIAL or not path.stat().st_blocks:
                LOG.info("The file %s belongs to no volume and is deleted", path.name)
                path.unlink()
            else:
                LOG.warning("The file %s belongs to no volume or snapshot. Delete it if nobody needs its data", path)

    def download(self, image: str, target: str, size: int) -> None:
        """Replace the file `target` with an image's disk, converted to raw and sized to `size` GiB."""
        with self._replacing(target, size) as partial:
            data = ImageData.of(self.images.show(image), self.images.download(image))
            download.to_raw(data, partial, limit=size * GIB)

    def copy(self, source: str, target: str, size: int) -> None:
        """Replace the file `target` with a consistent copy of `source`, sized to `size` GiB."""
        with self._replacing(target, size) as partial:
            _copy_consistently(self._directory / source, partial)

    def upload(self, source: str, image: str, _size: int) -> None:
        """Upload a volume's file as an image's data, in the image's disk format; on failure, delete the image."""
        record, path = self.images.show(image), self._directory / source
        if record["status"] == "active":
            return
        format = checks.get_qemu_format(record["disk_format"])
        try:
            with files.temporary_path(path, ".copy") as copy, files.temporary_path(path, ".image") as converted:
                _copy_consistently(path, copy)
                qemu_img.convert(copy, "raw", converted, format)
                copy.unlink()
                self.images.upload(image, files.read_chunks(converted))
        except Exception:
            if not self.closed:
                self.images.delete(image)
            raise

    def delete(self, name: str) -> None:
        """Delete a volume or snapshot file if it exists."""
        (self._directory / name).unlink(missing_ok=True)

    @contextmanager
    def _replacing(self, name: str, size: int) -> Iterator[Path]:
        with files.locked(self._directory / name), files.create_atomically(self._directory / name) as partial:
            yield partial
            os.truncate(partial, size * GIB)
            if self.closed:
                raise InterruptedError("the volume service has stopped")


def _copy_consistently(source: Path, target: Path) -> None:
    """Make a point-in-time copy of a file that a guest may be writing to, retrying if it changes."""
    if files.reflink(source, target):
        return
    for attempt in range(_COPY_ATTEMPTS):
        target.unlink(missing_ok=True)
        clock.sleep(attempt * 0.1)
        written = source.stat().st_mtime_ns
        clock.sleep(_TICK)
        files.copy(source, target)
        if source.stat().st_mtime_ns == written:
            return
    raise OSError("a guest wrote to the volume during each attempt to copy it; pause its server and try again")
