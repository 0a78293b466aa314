"""The state file that lists floating IP ports forwarded to the host's loopback, for `kilonova status`."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from kilonova.core import json

_FILE: Final = "forwards.json"


class Forward(NamedTuple):
    """A port forward from `address`:`host_port` on the host to `port` of the server with the id `server`.

    `host_port` is None if no host port could be bound.
    """

    address: str
    port: int
    server: str
    host_port: int | None = None


def read(directory: Path) -> list[Forward]:
    """Return the port forwards in the rootless namespace's state directory; empty if the file is unreadable."""
    try:
        return [Forward(*entry) for entry in json.loads((directory / _FILE).read_bytes())]
    except (OSError, ValueError):
        return []


def write(directory: Path, forwards: Sequence[Forward]) -> None:
    """Atomically replace the port forwards file if its content differs. Raises OSError."""
    if read(directory) != list(forwards):
        new = directory / f"{_FILE}.new"
        new.write_bytes(json.dumps([list(forward) for forward in forwards]))
        new.replace(directory / _FILE)
