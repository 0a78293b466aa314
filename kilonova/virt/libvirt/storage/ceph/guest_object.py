"""Stores the state of a guest's disks for all hosts, as attributes of the RADOS object `SERVER_kilonova`."""

from __future__ import annotations

from contextlib import suppress
from typing import TypeVar

import msgspec

from kilonova.virt.libvirt.host.python_binding import rados
from kilonova.virt.libvirt.storage.ceph.cluster import Pool

T = TypeVar("T", bound=msgspec.Struct)


def read(pool: Pool, server: str, kind: type[T]) -> T | None:
    """Return the attribute that is named after a struct's tag, or None if it is not set."""
    try:
        return msgspec.json.decode(pool.io.get_xattr(_format_name(server), kind.__struct_config__.tag), type=kind)
    except (rados.ObjectNotFound, rados.NoData):
        return None


def write(pool: Pool, server: str, value: msgspec.Struct) -> None:
    """Replace an attribute atomically."""
    pool.io.set_xattr(_format_name(server), value.__struct_config__.tag, msgspec.json.encode(value))


def delete(pool: Pool, server: str) -> None:
    """Delete the object if it exists."""
    with suppress(rados.ObjectNotFound):
        pool.io.remove_object(_format_name(server))


def _format_name(server: str) -> str:
    return f"{server}_kilonova"
