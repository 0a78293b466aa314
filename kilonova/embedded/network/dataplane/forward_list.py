"""The file in which a running cloud lists its floating IPs on the host's loopback, for `kilonova status`."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from kilonova.core import json

_FILE: Final = "forwards.json"


class Forward(NamedTuple):
    """`address`:`host_port` on the host leads to `port` of the server with this id. None: no port was to be had."""

    address: str
    port: int
    server: str
    host_port: int | None = None


def read(directory: Path) -> list[Forward]:
    """Return the list in the yard's directory."""
    try:
        return [Forward(*entry) for entry in json.loads((directory / _FILE).read_bytes())]
    except (OSError, ValueError):
        return []


def write(directory: Path, forwards: Sequence[Forward]) -> None:
    """Replace the list, if it differs. Raises OSError."""
    if read(directory) != list(forwards):
        new = directory / f"{_FILE}.new"
        new.write_bytes(json.dumps([list(forward) for forward in forwards]))
        new.replace(directory / _FILE)
