"""Device names of disks in guests: /dev/vda to /dev/vdz, then /dev/vdaa and so on."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import count, product
from string import ascii_lowercase

ROOT = "/dev/vda"
MAX_LENGTH = 255


def to_path(name: str | None) -> str | None:
    """Return the /dev path for a device name or path; None if the name is empty."""
    return None if not name else name if name.startswith("/dev/") else f"/dev/{name}"


def iter_free(taken: Collection[str | None]) -> Iterator[str]:
    """Yield unused device paths indefinitely, starting from /dev/vda."""
    for length in count(1):
        for letters in product(ascii_lowercase, repeat=length):
            path = "/dev/vd" + "".join(letters)
            if path not in taken:
                yield path
