"""Reads and changes the source (file, device or network disk) of an attached volume in the domain XML.

The XML is read because the guest spec stored in the domain's metadata may be stale.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from xml.etree import ElementTree as ET

from msgspec.structs import replace

from kilonova.bus.guest import Disk
from kilonova.core.data_classes import dataclass
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml import domain
from kilonova.virt.libvirt.guest import device_paths, domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.storage.prepared_disk import Drive


@dataclass(frozen=True, slots=True)
class AttachedVolume:
    """A volume attached to a guest. Each property queries libvirt anew.

    disk: the volume's entry in the guest spec that is stored in the domain's metadata.
    """

    host: Hypervisor
    domain: Domain
    disk: Disk

    @property
    def target(self) -> str:
        """The disk's target name in libvirt, such as vdb."""
        return self._get_attributes("target")["dev"]

    @property
    def source(self) -> str:
        """The path of the volume's file or block device, or the name of a network disk."""
        attributes = self._get_attributes("source")
        return attributes.get("file") or attributes.get("dev") or attributes["name"]

    @property
    def format(self) -> str:
        """The volume's disk format, such as raw or qcow2."""
        return self._get_attributes("driver")["type"]

    def has_source(self, drive: Drive) -> bool:
        """Return whether the guest uses `drive` for this volume. It may do so under another name."""
        return os.path.realpath(self.source) == os.path.realpath(drive.source)

    def build_xml(self, drive: Drive) -> str:
        """Build the <disk> XML for attaching `drive` to this guest in place of this volume."""
        return domain.build_disk_xml(self.host, domains.read_record(self.domain).spec, drive, ())

    def redefine(self, drive: Drive) -> None:
        """Point the volume at `drive` in the domain's definition and metadata. A running QEMU is not changed."""
        flags = libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE
        definition, new = ET.fromstring(self.domain.XMLDesc(flags)), ET.fromstring(self.build_xml(drive))
        element, source_tags = self._find_element(definition), ("driver", "source", "auth", "backingStore")
        element.set("type", drive.type)
        element[:] = [
            *(child for child in new if child.tag in source_tags),
            *(child for child in element if child.tag not in source_tags),
        ]
        self.host.connection.get().defineXML(ET.tostring(definition, encoding="unicode"))
        self.update_record(drive.disk)

    def update_record(self, disk: Disk) -> None:
        """Replace this volume's entry in the guest spec that is stored in the domain's metadata."""
        record = domains.read_record(self.domain)
        disks = tuple(disk if other.volume_id == self.disk.volume_id else other for other in record.spec.disks)
        domains.write_record(self.domain, replace(record, spec=replace(record.spec, disks=disks)))

    def check_not_suspended(self) -> None:
        """Raise GuestUnharmed if the guest is suspended.

        A suspended guest's saved state refers to the volume's current file or device, which therefore must not change.
        """
        if self.domain.hasManagedSaveImage():
            raise GuestUnharmed(reason="the files of its volumes cannot change while it is suspended")

    def _get_attributes(self, tag: str) -> dict[str, str]:
        return next(self._find_element(domains.read_xml(self.domain)).iterfind(tag)).attrib

    def _find_element(self, domain: ET.Element) -> ET.Element:
        element = domains.find_volume(domain, self.disk.volume_id)
        if element is None:
            raise _build_not_attached_error(self.disk.volume_id)
        return element


@contextmanager
def open_attached_volume(host: Hypervisor, server: str, volume: str | None) -> Iterator[AttachedVolume]:
    """Yield a guest's attached volume, and translate errors in the block to GuestUnharmed.

    The volume of an inactive guest is reconnected first, so that its source is its own. Raises GuestNotFound, or
    GuestUnharmed if the volume is not attached.
    """
    domain = domains.get(host, server)
    with errors.translate(server, GuestUnharmed):
        disk = next(
            (
                candidate
                for candidate in domains.read_record(domain).spec.disks
                if volume and candidate.volume_id == volume
            ),
            None,
        )
        if disk is None:
            raise _build_not_attached_error(volume)
        if disk.connection and not domain.isActive():
            device_paths.refresh_volume(host, domain, disk)
        yield AttachedVolume(host, domain, disk)


def _build_not_attached_error(volume: str | None) -> GuestUnharmed:
    return GuestUnharmed(reason=f"it has no volume {volume}")
