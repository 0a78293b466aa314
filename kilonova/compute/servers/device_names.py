"""Names of disks in guests: /dev/vda, …, /dev/vdz, /dev/vdaa, …"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import count, product
from string import ascii_lowercase

ROOT = "/dev/vda"


def path_of(name: str | None) -> str | None:
    """Return the path of a device from its name or path; None for none."""
    return None if not name else name if name.startswith("/dev/") else f"/dev/{name}"


def free(taken: Collection[str | None]) -> Iterator[str]:
    """Yield the paths that are not taken, without end."""
    for length in count(1):
        for letters in product(ascii_lowercase, repeat=length):
            path = "/dev/vd" + "".join(letters)
            if path not in taken:
                yield path
