"""The hardware of a guest while it runs from a rescue image."""

from __future__ import annotations

import dataclasses

from msgspec.structs import replace

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.core import image_properties
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.storage.prepared_disk import Drive


def choose_spec(guest: GuestSpec, image: Image, device: str | None, bus: str | None) -> GuestSpec:
    """Return the guest with the firmware, device models and shutdown timeout that the system in a rescue image needs.

    If the image names its device or bus, the guest keeps its own hardware.
    """
    merged = guest.image.properties | {"os_shutdown_timeout": image.properties.get("os_shutdown_timeout")}
    if guest.strict and not (device or bus):
        names = [name for row in properties.NEEDED_TO_BOOT for name in row.names.split() if ":" not in name]
        merged |= {name: image_properties.get_value(image.properties, name) for name in names}
        merged |= {"architecture": None, image_properties.ADAPTER_TYPE: None}
    return replace(guest, image=Image(guest.image.id, {name: v for name, v in merged.items() if v is not None}))


def plan_drive(device: str | None, bus: str | None) -> Drive:
    """Return the rescue drive without its data, for validation."""
    return set_device(Drive("rescue", "", disk=Disk("image")), device, bus)


def set_device(drive: Drive, device: str | None, bus: str | None) -> Drive:
    """Give the rescue drive the device type and bus that its image names. Other drives are unchanged."""
    if drive.role != "rescue" or not (device or bus):
        return drive
    return dataclasses.replace(drive, device=device or drive.device, disk=replace(drive.disk, bus=bus))
