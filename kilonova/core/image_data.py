"""Image data streamed to or from the image service."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class ImageData:
    """An image's bytes as a stream of chunks, with its formats, size and checksum.

    size: in bytes.
    checksum: (algorithm, hex digest).
    pieces: the chunks.
    """

    disk_format: str
    container_format: str
    size: int | None
    checksum: tuple[str, str] | None
    pieces: Iterator[bytes]

    @classmethod
    def of(cls, record: Mapping[str, Any], pieces: Iterator[bytes]) -> ImageData:
        """Build the image data from a Glance image record and its chunks, using the strongest checksum available."""
        checksum = None
        if record.get("os_hash_value"):
            checksum = (str(record["os_hash_algo"]), str(record["os_hash_value"]))
        elif record.get("checksum"):
            checksum = ("md5", str(record["checksum"]))
        formats = str(record.get("disk_format")), str(record.get("container_format"))
        return cls(*formats, record.get("size"), checksum, pieces)
