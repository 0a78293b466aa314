"""The libvirt driver's refusals that follow from a guest's request, flavor and image alone, for simulated hosts.

The domain XML is built for a host that has every optional feature, and is discarded. The devices that a host has
claimed for the guest are left out.
"""

from __future__ import annotations

from functools import cache, lru_cache
from pathlib import Path
from typing import Any, Final, cast

import msgspec
from msgspec.structs import replace

from kilonova.bus.guest import Disk, GuestSpec, Image, Vif
from kilonova.virt.libvirt import support_matrix
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.domain_xml.host_devices import get_encryption_model
from kilonova.virt.libvirt.domain_xml.machine import ARCHITECTURE
from kilonova.virt.libvirt.guest import rescue_hardware
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage import disk_layout, volume_encryption
from kilonova.virt.libvirt.storage.prepared_disk import Drive

_PORT: Final = Vif("port")


class HardwareChecker:
    """Checks guests, and remembers the combinations of flavor, image and disks that have passed."""

    def __init__(self) -> None:
        self._check_encoded = lru_cache(256)(_check_hardware)

    def check(self, guest: GuestSpec) -> None:
        """Raise GuestAborted or GuestFailed if no libvirt host would start the guest."""
        support_matrix.check(guest, devices=False)
        for disk in guest.disks:
            volume_encryption.get_parameters(disk)
        self._check_encoded(msgspec.json.encode(_keep_hardware(guest)))


def check_rescue(guest: GuestSpec, image: Image, device: str | None, bus: str | None) -> None:
    """Raise GuestAborted or GuestFailed if no libvirt host would start the guest from this rescue image."""
    spec = _keep_hardware(rescue_hardware.choose_spec(guest, image, device, bus))
    build_domain_xml(_choose_host(spec), Record.from_spec(spec), [rescue_hardware.plan_drive(device, bus)])


def _keep_hardware(guest: GuestSpec) -> GuestSpec:
    """Return the guest without what identifies it, so that guests of one flavor and image are checked once."""
    disks = tuple(
        replace(disk, connection=None, tag=None, volume_id=disk.volume_id and "volume") for disk in guest.disks
    )
    return GuestSpec(
        *("guest", "guest", "guest", "project", "user", guest.vcpus, guest.memory_mb, guest.root_gb),
        image=guest.image,
        flavor={"extra_specs": guest.flavor.get("extra_specs")},
        vifs=(_PORT,) if guest.vifs else (),
        disks=disks,
        config_drive=guest.config_drive,
        strict=guest.strict,
    )


def _check_hardware(encoded: bytes) -> None:
    spec = msgspec.json.decode(encoded, type=GuestSpec)
    build_domain_xml(_choose_host(spec), Record.from_spec(spec), plan_drives(spec))


def plan_drives(spec: GuestSpec) -> list[Drive]:
    """Return the drives that the guest would have, without their data. Volumes count as block devices."""
    drives = [Drive("volume", "", disk=disk, type="block") for disk in spec.disks if disk.source == "volume"]
    if root := disk_layout.find_local_root(spec):
        drives.append(Drive("root", "", disk=root, device="cdrom" if disk_layout.is_iso(spec.image) else "disk"))
    for disk in spec.disks:
        if disk.source == "blank" and disk.size:
            disk_layout.get_formatter(disk.format or "ext4")
            drives.append(Drive("swap" if disk.format == disk_layout.SWAP else "ephemeral", "", disk=disk))
    return [*drives, *([Drive("config", "", disk=Disk(), device="cdrom")] if spec.config_drive else ())]


def _choose_host(spec: GuestSpec) -> Hypervisor:
    """Return a host with the default machine type, or with the one that hosts with encrypted memory need."""
    return _build_host("q35" if get_encryption_model(spec) else "pc")


@cache
def _build_host(machine: str) -> Hypervisor:
    unused = cast(Any, None)  # building XML uses neither libvirt nor the image service
    settings = LibvirtSettings(swtpm_enabled=True, spice_enabled=True, hw_machine_type=(f"{ARCHITECTURE}={machine}",))
    return Hypervisor(
        name="", connection=unused, settings=settings, sources=unused, instances_path=Path("/nonexistent")
    )
