"""Reads the machine type and device models that the host has chosen for a guest (`virt.guest_specs.Choices`)."""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.core.server import DISK_POOL, TPM_SECRET
from kilonova.virt.libvirt.domain_xml import machine, properties
from kilonova.virt.libvirt.guest import domains, tpm_encryption
from kilonova.virt.libvirt.host.hypervisor import Hypervisor

_TABLET: Final = "devices/input[@type='tablet'][@bus='usb']"
_DEFAULTED: Final = (properties.DISK_BUS, properties.VIF_MODEL)


def get_choices(host: Hypervisor, server: str) -> dict[str, str]:
    """Return the system metadata that gives a guest the same hardware and disks on every host. Raises GuestNotFound."""
    domain = domains.get(host, server)
    record, xml = domains.read_record(domain), domains.read_xml(domain)
    if record.rescue_image is not None:  # it has the hardware of the rescue image
        return {}
    spec, machine_type = record.spec, _read_machine_type(host, record.spec, xml)
    chosen = {
        properties.MACHINE.names: machine_type,
        properties.CDROM_BUS.names: machine.get_default_cdrom_bus(machine_type),
        properties.POINTER.names: None if xml.find(_TABLET) is None else "usbtablet",
        properties.VIDEO_MODEL.names: next((model.get("type") for model in xml.iterfind("devices/video/model")), None),
    } | {row.names: row.get_value(spec) for row in _DEFAULTED}
    stated = spec.image.properties
    choices = {f"image_{name}": value for name, value in chosen.items() if value and not stated.get(name)}
    if key := tpm_encryption.get_key_id(host, spec):
        choices[TPM_SECRET] = key
    pool = host.get_directory(server).pool or ""
    return choices | ({DISK_POOL: pool} if pool != spec.disk_pool else {})


def _read_machine_type(host: Hypervisor, spec: GuestSpec, domain: ET.Element) -> str:
    """Return the machine type as it was requested. libvirt has replaced an alias, such as q35, with a version."""
    actual, configured = next(domain.iterfind("os/type")).attrib["machine"], machine.choose_machine_type(host, spec)
    return actual if actual == configured else "q35" if "q35" in actual else "pc" if "i440fx" in actual else actual
