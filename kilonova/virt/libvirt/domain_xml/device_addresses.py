"""Reads the bus addresses of a guest's devices from its domain XML, for device tagging metadata."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import DeviceAddress, Disk, GuestSpec
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.storage import disks

_OTHER_BUSES: Final = ("scsi", "ide", "usb")  # the non-PCI buses of the metadata format


def read_addresses(spec: GuestSpec, domain: ET.Element) -> tuple[DeviceAddress, ...]:
    """Return the addresses of the ports and of the tagged disks in the XML of a defined domain."""
    ports = [(vif.id, interfaces.find_element(domain, vif)) for vif in spec.vifs]
    tagged = [(disk.device, _find_disk_element(domain, spec, disk)) for disk in spec.disks if disk.tag and disk.device]
    return tuple(
        address for name, element in ports + tagged if element is not None for address in _parse_address(name, element)
    )


def _find_disk_element(domain: ET.Element, spec: GuestSpec, disk: Disk) -> ET.Element | None:
    if disk.volume_id:
        return domains.find_volume(domain, disk.volume_id)
    name = disks.get_file_name(spec, disk)
    for element in domain.iterfind("devices/disk"):
        for source in element.iterfind("source"):
            if source.get("file", source.get("name", "")).endswith((f"{spec.uuid}/{name}", f"{spec.uuid}_{name}")):
                return element
    return None


def _parse_address(name: str, element: ET.Element) -> Iterator[DeviceAddress]:
    if (pci := element.find("address[@type='pci']")) is not None:
        parts = {part: int(pci.attrib[part], 16) for part in ("domain", "bus", "slot", "function")}
        yield DeviceAddress(name, "pci", "{domain:04x}:{bus:02x}:{slot:02x}.{function:x}".format_map(parts))
    else:
        yield from (
            DeviceAddress(name, bus) for bus in _OTHER_BUSES if element.find(f"target[@bus='{bus}']") is not None
        )
