"""Upload of an image's data: queued → saving → active, or back to queued when the upload fails.

The `size` of an image that is `saving` is its claim on the owner's quota, so that parallel uploads cannot exceed the
quota together.
"""

from __future__ import annotations

from functools import partial

from kilonova.core.errors import Conflict, Gone, Invalid
from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.images import inspection, quotas
from kilonova.embedded.images.file_store import Source
from kilonova.embedded.images.quotas import Quota
from kilonova.embedded.images.records import STAGED, ImageContext, ImageNotFound, add_updated_at
from kilonova.embedded.images.tables import IMAGES
from kilonova.sql.connection import Connection

_CLAIM = 4 * 1024 * 1024
"""Bytes of quota that an upload of unknown length claims at a time.

Every upload also checks at this interval that its image still exists.
"""


class NotQueued(Conflict):
    code, message = "not_queued", "Image {id} is {status}; only a queued image can be filled."


class FormatsMissing(Invalid):
    code, message = "formats_missing", "disk_format and container_format must be set before the data."


class Truncated(Invalid):
    code, message = "truncated", "Of {expected} bytes only {size} arrived."


class DeletedDuringUpload(Gone):
    code, message = "deleted_meanwhile", "Image {id} was deleted while its data arrived."


def has_formats(row: Row) -> bool:
    """Return whether an image has the formats that it needs to become active."""
    return row["disk_format"] is not None and row["container_format"] is not None


class Upload:
    """A readable stream of uploaded image data that reserves the project's storage quota before it reads.

    expected: the request's Content-Length, if any. Reading stops at that length, because some WSGI servers never signal
    the end of their input.
    """

    def __init__(self, api: ImageContext, quota: Quota, image_id: str, source: Source, expected: int | None) -> None:
        self.expected = expected
        self._api, self._quota, self._id, self._source = api, quota, image_id, source
        self._bytes_read = self._claimed = 0

    def begin(self, status: str) -> Row:
        """Set the image to `saving`, claim quota for its size if known, and return its row.

        status: the image's status after the upload. Raises ImageNotFound, FormatsMissing, NotQueued or OverLimit.
        """
        return transact(self._api.database, partial(self._begin, status))

    def _begin(self, status: str, connection: Connection) -> Row:
        row = IMAGES.get(connection, self._id)
        if row is None:
            raise ImageNotFound(id=self._id)
        if status != STAGED and row["status"] == "queued" and not has_formats(row):
            raise FormatsMissing
        size = self.expected or 0
        if row["status"] == "queued":
            quotas.check(connection, self._quota, {quotas.UPLOADING: 1, quotas.SIZE: size})
        saving = add_updated_at({"status": "saving", "size": size})
        if not IMAGES.update(connection, {"id": self._id, "status": "queued"}, saving):
            raise NotQueued(**row)
        return row

    def read(self, size: int, /) -> bytes:
        """Read up to `size` bytes. Raises OverLimit if they exceed the quota, or DeletedDuringUpload."""
        if self._bytes_read == self.expected:
            return b""
        if self._bytes_read == self._claimed:
            self._claimed += transact(self._api.database, self._claim)
        chunk = self._source.read(min(size, self._claimed - self._bytes_read) or 1)
        self._bytes_read += len(chunk)
        if self._bytes_read > self._claimed:
            with self._api.database.read() as connection:
                raise quotas.build_over_limit(connection, self._quota, quotas.SIZE)
        return chunk

    def _claim(self, connection: Connection) -> int:
        """Claim more quota and return the number of bytes that may be read next; 0 if the quota is used up."""
        row = IMAGES.get(connection, self._id)
        if row is None or row["status"] != "saving":
            raise DeletedDuringUpload(id=self._id)
        if self.expected is not None:
            return min(_CLAIM, self.expected - self._bytes_read)
        more = min(_CLAIM, quotas.lock_remaining(connection, self._quota)[quotas.SIZE])
        IMAGES.update(connection, self._id, {"size": self._bytes_read + more})
        return more


def store_image_data(
    api: ImageContext,
    row: Row,
    source: Source,
    expected: int | None = None,
    status: str = "active",
    *,
    virtual_size: int | None = None,
) -> None:
    """Store the data of a `saving` image and set it to `status`; on failure, reset it to `queued`.

    virtual_size: the bytes of the disk, only for data that Kilonova has made itself. They are then not inspected.
    Raises Truncated, the errors of `inspection`, DeletedDuringUpload, StorageFull, or any error of `source`.
    """
    image_id = row["id"]
    try:
        stored = api.files.receive(image_id, source)
        try:
            if expected not in (None, stored.size):
                raise Truncated(expected=expected, size=stored.size)
            if virtual_size is None and status != STAGED:
                virtual_size = inspection.inspect_data(row, stored.part)
            api.files.commit(image_id, stored)
        except FileNotFoundError as error:  # a reset has removed the file, and closed the database
            raise DeletedDuringUpload(id=image_id) from error
        except BaseException:
            api.files.discard(stored)
            raise
    except DeletedDuringUpload:
        raise
    except BaseException:
        with api.database.write() as connection:
            IMAGES.update(connection, {"id": image_id, "status": "saving"}, {"status": "queued", "size": None})
        raise
    values = add_updated_at(
        {
            "status": status,
            "size": stored.size,
            "checksum": stored.md5,
            "os_hash_algo": "sha512",
            "os_hash_value": stored.sha512,
            "virtual_size": virtual_size,
        }
    )
    with api.database.write() as connection:
        done = IMAGES.update(connection, {"id": image_id, "status": "saving"}, values)
    if not done:
        api.files.remove(image_id)
        raise DeletedDuringUpload(id=image_id)
