"""Upload of an image's data: queued → saving → active, or back to queued when the upload fails.

The `size` of an image that is `saving` is its claim on the owner's quota, so that parallel uploads cannot exceed the
quota together.
"""

from __future__ import annotations

from kilonova.core.errors import Conflict, Gone, Invalid, KilonovaError
from kilonova.disk_images import checks
from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.images import quotas
from kilonova.embedded.images.file_store import ReceivedFile, Source
from kilonova.embedded.images.quotas import Quota
from kilonova.embedded.images.records import ImageContext, ImageNotFound, add_updated_at
from kilonova.embedded.images.tables import IMAGES
from kilonova.sql.connection import Connection

_CLAIM = 4 * 1024 * 1024
"""Bytes of quota that an upload of unknown length claims at a time.

Every upload also checks at this interval that its image still exists.
"""
STAGED = "uploading"
"""The status of an image whose data is complete, and waits for the import request."""
_WITHOUT_SIGNATURE = ("ami", "aki", "ari", "ploop")


class NotQueued(Conflict):
    code, message = "not_queued", "Image {id} is {status}; only a queued image can be filled."


class FormatsMissing(Invalid):
    code, message = "formats_missing", "disk_format and container_format must be set before the data."


class Truncated(Invalid):
    code, message = "truncated", "Of {expected} bytes only {size} arrived."


class FormatMismatch(KilonovaError):
    status, code = 415, "format_mismatch"
    message = "The disk_format of the image is {declared}, but its data are {found}."


class DeletedDuringUpload(Gone):
    code, message = "deleted_meanwhile", "Image {id} was deleted while its data arrived."


class Upload:
    """A readable stream of uploaded image data that reserves the project's storage quota before it reads.

    expected: the request's Content-Length, if any. Reading stops at that length, because some WSGI servers never signal
    the end of their input.
    """

    def __init__(self, api: ImageContext, quota: Quota, image_id: str, source: Source, expected: int | None) -> None:
        self.expected = expected
        self._api, self._quota, self._id, self._source = api, quota, image_id, source
        self._bytes_read = self._claimed = 0

    def begin(self) -> Row:
        """Set the image to `saving`, claim quota for its size if known, and return its row.

        Raises ImageNotFound, FormatsMissing, NotQueued or OverLimit.
        """
        return transact(self._api.database, self._begin)

    def _begin(self, connection: Connection) -> Row:
        row = IMAGES.get(connection, self._id)
        if row is None:
            raise ImageNotFound(id=self._id)
        if row["disk_format"] is None or row["container_format"] is None:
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
    api: ImageContext, row: Row, source: Source, expected: int | None = None, status: str = "active"
) -> None:
    """Store the data of a `saving` image and set it to `status`; on failure, reset it to `queued`.

    Raises Truncated, FormatMismatch, DeletedDuringUpload, StorageFull, or any error from reading `source`.
    """
    image_id = row["id"]
    try:
        stored = api.files.receive(image_id, source)
        try:
            _check(row, stored, expected)
        except BaseException:
            api.files.discard(stored)
            raise
    except BaseException:
        with api.database.write() as connection:
            IMAGES.update(connection, {"id": image_id, "status": "saving"}, {"status": "queued", "size": None})
        raise
    try:
        api.files.commit(image_id, stored)
    except FileNotFoundError as error:
        raise DeletedDuringUpload(id=image_id) from error
    values = add_updated_at(
        {
            "status": status,
            "size": stored.size,
            "checksum": stored.md5,
            "os_hash_algo": "sha512",
            "os_hash_value": stored.sha512,
            "virtual_size": _get_virtual_size(row["disk_format"], stored.head, stored.size),
        }
    )
    with api.database.write() as connection:
        done = IMAGES.update(connection, {"id": image_id, "status": "saving"}, values)
    if not done:
        api.files.remove(image_id)
        raise DeletedDuringUpload(id=image_id)


def _check(row: Row, stored: ReceivedFile, expected: int | None) -> None:
    """Raise Truncated or FormatMismatch unless the upload has the expected size and declared disk format.

    As in Glance, a raw image may hold anything, and the content of a container is not inspected.
    """
    if expected is not None and stored.size != expected:
        raise Truncated(expected=expected, size=stored.size)
    declared = row["disk_format"]
    if row["container_format"] == "bare" and declared != "raw":
        detected = checks.detect_format(stored.part)
        if detected != ("raw" if declared in _WITHOUT_SIGNATURE else declared):
            raise FormatMismatch(declared=declared, found=detected)


def _get_virtual_size(disk_format: str, head: bytes, size: int) -> int | None:
    """Return the image's virtual disk size, or None if unknown. A qcow2 header has it in bytes 24 to 31."""
    if disk_format == "qcow2" and head[:4] == b"QFI\xfb" and len(head) >= 32:
        return int.from_bytes(head[24:32]) & (2**63 - 1)
    return size if disk_format in ("raw", "iso") else None
