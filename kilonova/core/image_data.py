"""The data of an image on their way to or from the image service."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class ImageData:
    """An image's bytes in pieces, and what its record says of them. size in bytes; checksum as (algorithm, hex)."""

    disk_format: str
    container_format: str
    size: int | None
    checksum: tuple[str, str] | None
    pieces: Iterator[bytes]

    @classmethod
    def of(cls, record: Mapping[str, Any], pieces: Iterator[bytes]) -> ImageData:
        """Return the data that belong to a record of the image service, with its strongest checksum."""
        checksum = None
        if record.get("os_hash_value"):
            checksum = (str(record["os_hash_algo"]), str(record["os_hash_value"]))
        elif record.get("checksum"):
            checksum = ("md5", str(record["checksum"]))
        formats = str(record.get("disk_format")), str(record.get("container_format"))
        return cls(*formats, record.get("size"), checksum, pieces)
