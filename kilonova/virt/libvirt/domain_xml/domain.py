"""Builds the XML of a guest's domain, and of hot-plugged disks and interfaces.

These functions do not call libvirt, and touch files only to probe for O_DIRECT. They raise GuestAborted for a guest
that no host can build.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.domain_xml import cpu, machine, peripherals, properties, storage
from kilonova.virt.libvirt.domain_xml.elements import add, to_text
from kilonova.virt.libvirt.domain_xml.interface import build_interface
from kilonova.virt.libvirt.guest import domains, nova_metadata
from kilonova.virt.libvirt.guest.domain_metadata import Record, to_element
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.prepared_disk import Drive


def build_domain_xml(
    host: Hypervisor,
    record: Record,
    drives: Sequence[Drive],
    *,
    name: str | None = None,
    serial_port: int | None = None,
    cells: Sequence[CellFacts] = (),
    mounts: Mapping[str, Path] = {},
    cpu_model: str | None = None,
) -> str:
    """Build the complete domain XML of a guest.

    name: the domain's name; by default, one that has the server's id.
    serial_port: the TCP port of its serial console.
    cells: the host's NUMA nodes.
    mounts: the host's mount points of the guest's shares, by tag.
    cpu_model: libvirt's spelling of the configured CPU model.
    """
    spec = record.spec
    domain = ET.Element("domain", type=host.settings.virt_type)
    add(domain, "name", name or domains.format_uuid_name(spec.uuid))
    add(domain, "uuid", spec.uuid)
    add(domain, "title", "".join(filter(str.isprintable, spec.name)) or spec.uuid)
    add(domain, "metadata").extend([to_element(record), nova_metadata.to_element(spec)])
    devices = add(domain, "devices")
    cpu.add_cpus(domain, host.settings, spec, cells, cpu_model)
    machine.add_machine(domain, host, spec, drives)
    storage.add_disks(devices, host, spec, drives)
    devices.extend([build_interface(host, spec, vif) for vif in spec.vifs])
    storage.add_shares(domain, mounts)
    properties.apply(properties.DOMAIN_PROPERTIES, spec, domain)
    peripherals.add_peripherals(domain, host, spec, serial_port)
    return to_text(domain)


def build_disk_xml(host: Hypervisor, spec: GuestSpec, drive: Drive, taken: Collection[str]) -> str:
    """Build the XML of a disk to attach. taken: the target names in use, such as vda."""
    return to_text(storage.build_disk(host, spec, drive, taken))


def build_interface_xml(host: Hypervisor, spec: GuestSpec, vif: Vif) -> str:
    """Build the XML of an interface to attach."""
    return to_text(build_interface(host, spec, vif))
