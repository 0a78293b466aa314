"""Snapshots and quiescing of simulated guests, whose root disk is one sector of text with the boot count."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

import msgspec

from kilonova.bus.guest import Disk, Image
from kilonova.core import states
from kilonova.core.errors import Conflict, NotFound
from kilonova.virt.driver import GuestUnharmed, ImageData, Sources
from kilonova.virt.simulated.store import Guest, GuestStore

_SECTOR: Final = 512
_LABEL: Final = b"Root disk of a simulated guest. Boots: "
_FROZEN, _THAWED = "file systems frozen", "file systems thawed"


def upload(sources: Sources | None, guest: Guest, image: str) -> None:
    """Upload the guest's root disk to an image. Raises GuestUnharmed and the errors of `Sources.upload`."""
    if sources is None:
        raise GuestUnharmed(reason="it has no image service")
    disk = (b"%s%d\n" % (_LABEL, guest.boots)).ljust(_SECTOR, b"\0")
    sources.upload(image, ImageData("raw", "bare", len(disk), None, iter((disk,))))


def read_boot_count(sources: Sources | None, image: Image) -> int:
    """Return the boot count stored in a snapshot image of a simulated guest, or 0 for any other image.

    The image is downloaded only if its properties mark it as a snapshot. Raises Unavailable.
    """
    is_snapshot = "instance_uuid" in image.properties or image.properties.get("base_image_ref", image.id) != image.id
    if sources is None or not image.id or not is_snapshot:
        return 0
    try:
        data = sources.image(image.id)
    except (NotFound, Conflict):  # simulated guests start without their image
        return 0
    disk = b"".join(data.pieces) if data.size == _SECTOR else next(data.pieces, b"")
    match = re.match(re.escape(_LABEL) + rb"(\d{1,9})\n", disk)
    return int(match[1]) if match else 0


def is_frozen(store: GuestStore, guest: Guest) -> bool:
    """Return whether a simulated guest's file systems are frozen, according to its console log."""
    lines = [line for line in store.list_console_lines(guest.host, guest.spec.uuid) if line in (_FROZEN, _THAWED)]
    return lines[-1:] == [_FROZEN]


def quiesce(store: GuestStore, guest: Guest, on: bool) -> None:
    """Freeze or thaw the file systems of a guest. Raises GuestUnharmed."""
    if on and guest.power_state != states.RUNNING:
        raise GuestUnharmed(reason=f"guest {guest.spec.uuid} is not running")
    if on != is_frozen(store, guest):
        store.append_console_line(guest.host, guest.spec.uuid, _FROZEN if on else _THAWED)


def set_active_file(choose: Callable[[str | None], str | None], disk: Disk) -> Disk:
    """Return a volume with another file for its data, to simulate a volume snapshot.

    choose: returns the new file name, given the current one.
    """
    connection = disk.connection or {}
    data = connection.get("data", {})
    return msgspec.structs.replace(disk, connection=connection | {"data": data | {"name": choose(data.get("name"))}})
