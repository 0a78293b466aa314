"""Builds the storage elements of a domain: disks with their bus, target name and boot order, and shares."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from string import ascii_lowercase
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.elements import add, put
from kilonova.virt.libvirt.domain_xml.machine import DIRECT_BOOT, choose_machine_type, get_default_cdrom_bus, is_q35
from kilonova.virt.libvirt.guest.domains import USER_ALIAS_PREFIX
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import lookup
from kilonova.virt.libvirt.storage.prepared_disk import Drive

BUFFERED_MODES: Final = {"none": "writeback", "directsync": "writethrough"}
"""For each cache mode that needs O_DIRECT, the mode without it that looks the same to the guest."""

_PREFIXES: Final = {"virtio": "vd", "scsi": "sd", "sata": "sd", "usb": "sd", "ide": "hd", "fdc": "fd"}
_MAX_SLOTS: Final = {"ide": 4, "fdc": 2}
_LETTERS: Final = tuple(first + last for first in ("", *ascii_lowercase) for last in ascii_lowercase)
_DEVICE_PREFIX: Final = re.compile(r"^(/dev/)?(x?v|s|h)d")
_VIRTIO_SCSI: Final = "virtio-scsi"
_FEW_LUNS: Final = ("vmpvscsi", "lsisas1068")  # QEMU refuses the LUN numbers that libvirt would choose for them
_OTHER_HYPERVISORS: Final = ("xen", "lxc", "uml")
_QOS_SPEC: Final = re.compile(r"(read|write|total)_(bytes|iops)_sec(_max)?|size_iops_sec")


def add_disks(devices: ET.Element, host: Hypervisor, spec: GuestSpec, drives: Sequence[Drive]) -> None:
    """Add a <disk> for each drive except kernel and ramdisk, and a SCSI controller if one is needed."""
    drives = sorted((drive for drive in drives if drive.role not in DIRECT_BOOT), key=_get_naming_key)
    booting = _list_boot_drives(drives)
    for drive in drives:
        element = build_disk(host, spec, drive, {target.attrib["dev"] for target in devices.iterfind("disk/target")})
        if drive in booting:
            add(element, "boot", order=booting.index(drive) + 1)
        devices.append(element)
    needed = devices.find("disk/target[@bus='scsi']") is not None or properties.DISK_BUS.get_value(spec) == "scsi"
    model = properties.SCSI_MODEL.get_value(spec)
    if model or needed:
        add(devices, "controller", type="scsi", index=0, model=model or _VIRTIO_SCSI)


def add_shares(domain: ET.Element, mounts: Mapping[str, Path]) -> None:
    """Add virtiofs shares to the domain, with the shared memory that virtiofsd needs. mounts: host paths by tag."""
    for tag, directory in mounts.items():
        share = add(domain, "devices/filesystem", type="mount", accessmode="passthrough")
        add(share, "driver", type="virtiofs")
        add(share, "source", dir=directory)
        add(share, "target", dir=tag)
    if mounts:
        put(domain, "memoryBacking/source/@type", "memfd")
        put(domain, "memoryBacking/access/@mode", "shared")


def build_disk(host: Hypervisor, spec: GuestSpec, drive: Drive, taken: Collection[str]) -> ET.Element:
    """Build a <disk> element whose target name is not in `taken`.

    Raises GuestAborted if its bus has no free slot, or does not suit its device type, and GuestFailed if its file
    system lacks O_DIRECT and its cache mode needs that.
    """
    device = _choose_device(spec, drive)
    settings, bus = host.settings, _choose_bus(host, spec, drive, device)
    slot = _find_free_slot(drive, bus, taken)
    element = ET.Element("disk", type=drive.type, device=device)
    cache = choose_cache_mode(host, drive)
    add(element, "driver", name="qemu", type=drive.format, cache=cache, discard=settings.hw_disk_discard)
    if drive.native_io:
        put(element, "driver/@io", "native" if cache in BUFFERED_MODES else "threads")
    _add_source(element, drive)
    add(element, "target", dev=_PREFIXES[bus] + _LETTERS[slot], bus=bus)
    if bus == "scsi" and properties.SCSI_MODEL.get_value(spec) in (None, _VIRTIO_SCSI):
        add(element, "address", type="drive", controller=0, unit=slot)  # else libvirt adds a controller per 7 disks
    elif bus == "scsi" and spec.strict and properties.SCSI_MODEL.get_value(spec) in _FEW_LUNS:
        add(element, "address", type="drive", controller=0, target=slot, unit=0)
    if device == "cdrom" or (drive.read_only and (drive.role != "config" or bus not in ("ide", "sata"))):
        add(element, "readonly")  # IDE and SATA have no read-only disks
    if drive.shareable:
        add(element, "shareable")
    if device in ("lun", "floppy") and drive.disk.volume_id:
        add(element, "alias", name=f"{USER_ALIAS_PREFIX}{drive.disk.volume_id}")
    else:
        put(element, "serial", drive.disk.volume_id)
    if drive.disk.volume_id is None:
        properties.apply(properties.DISK_PROPERTIES, spec, element)
    elif spec.strict:
        _add_volume_tuning(element, drive.disk.connection_data)
    return element


def choose_cache_mode(host: Hypervisor, drive: Drive) -> str:
    """Return a drive's cache mode. Raises GuestFailed if it needs O_DIRECT, and its file system lacks that."""
    required = "none" if drive.shareable else lookup(host.settings.disk_cachemodes, drive.type)  # caches are per host
    cache = required or ("writeback" if host.settings.emulated and drive.type == "file" else "none")
    is_file = drive.type == "file" and drive.source  # a drive that is only validated has no source
    if cache not in BUFFERED_MODES or not is_file or not host.lacks_direct_io(Path(drive.source)):
        return cache
    if required:
        cause = "a multiattach volume" if drive.shareable else f"[libvirt] disk_cachemodes = file={required}"
        raise GuestFailed(reason=f"{cause} needs O_DIRECT, which the disk's file system lacks")
    return BUFFERED_MODES[cache]


def _add_volume_tuning(element: ET.Element, data: Mapping[str, Any]) -> None:
    """Add the front-end QoS limits, block sizes and discard support from a volume's connection_info."""
    for name, limit in (data.get("qos_specs") or {}).items():
        if _QOS_SPEC.fullmatch(name):
            if not str(limit).isdecimal():
                raise GuestAborted(reason=f"The volume's QoS spec {name} is {limit!r}; it must be a number.")
            put(element, f"iotune/{name}", limit)
    for name in ("logical_block_size", "physical_block_size") if element.get("device") == "disk" else ():
        put(element, f"blockio/@{name}", data.get(name))
    if data.get("discard") is True:
        put(element, "driver/@discard", "unmap")


def _add_source(element: ET.Element, drive: Drive) -> None:
    attribute = {"file": "file", "block": "dev", "network": "name"}[drive.type]
    source = add(element, "source", protocol=drive.protocol, **{attribute: drive.source})
    for name, port in drive.hosts:
        add(source, "host", name=name, port=port or None)
    if drive.auth:
        user, kind, secret = drive.auth
        add(add(source, "auth", username=user), "secret", type=kind, uuid=secret)
    if drive.luks_secret:
        add(add(source, "encryption", format="luks"), "secret", type="passphrase", uuid=drive.luks_secret)


def _choose_device(spec: GuestSpec, drive: Drive) -> str:
    disk, device = drive.disk, drive.device
    if spec.strict and device == "disk":
        from_iso = disk.boot_index == 0 and disk.image_id and spec.image.properties.get("disk_format") == "iso"
        device = "cdrom" if from_iso else disk.device_type or device
    if device == "lun" and drive.type != "block":
        raise GuestAborted(reason="Only a volume that is a block device on the host can have the device type lun.")
    return "disk" if device == "fs" else device


def _choose_bus(host: Hypervisor, spec: GuestSpec, drive: Drive, device: str) -> str:
    q35, bus = is_q35(host, spec), drive.disk.bus
    if bus in _OTHER_HYPERVISORS or (bus == "virtio" and device == "cdrom" and drive.disk.boot_index == 0):
        bus = None  # clients name the bus of the root disk without regard to the image's format
    if device == "cdrom":
        bus = bus or properties.CDROM_BUS.get_value(spec) or get_default_cdrom_bus(choose_machine_type(host, spec))
        suitable = bus in properties.CDROM_BUS.values.choices
    elif device == "floppy":
        bus = bus or properties.FLOPPY_BUS.get_value(spec)
        suitable = bus == "fdc"
    elif device == "lun":
        bus = bus or "scsi"
        suitable = bus == "scsi"
    else:
        bus = bus or properties.DISK_BUS.get_value(spec)
        suitable = bus in properties.DISK_BUS.values.choices
    if not suitable:
        raise GuestAborted(reason=f"A device of the type {device} cannot be on the disk bus {bus!r}.")
    if bus == "ide" and q35:
        raise GuestAborted(reason=f"The guest's machine type has no disk bus {bus!r}.")
    return str(bus)


def _get_requested_slot(drive: Drive) -> int | None:
    """Return the slot that the drive's device name implies, such as 1 for /dev/vdb."""
    letters = _DEVICE_PREFIX.sub("", drive.disk.device or "")
    return _LETTERS.index(letters) if letters in _LETTERS else None


def _find_free_slot(drive: Drive, bus: str, taken: Collection[str]) -> int:
    free = [at for at, letters in enumerate(_LETTERS[: _MAX_SLOTS.get(bus)]) if _PREFIXES[bus] + letters not in taken]
    if not free:
        raise GuestAborted(reason=f"The guest's {bus} bus has no place for another disk.")
    named = _get_requested_slot(drive)
    return named if named is not None and named in free else free[0]


def _get_naming_key(drive: Drive) -> tuple[bool, bool, bool, int]:
    """Return the sort key for the order in which a guest's disks get device names (vda, vdb, …).

    A rescue disk normally comes first. If it has an explicit bus it does not, so the guest's own disks keep their
    names.
    """
    leads, named = drive.role == "rescue" and not drive.disk.bus, _get_requested_slot(drive)
    return not leads, drive.role != "root", named is None, named or 0


def _list_boot_drives(drives: Sequence[Drive]) -> list[Drive]:
    bootable = (
        drive
        for drive in drives
        if drive.role == "root" or (drive.disk.boot_index is not None and drive.disk.boot_index >= 0)
    )
    return [drive for drive in drives if drive.role == "rescue"] or sorted(
        bootable, key=lambda drive: drive.disk.boot_index or 0
    )
