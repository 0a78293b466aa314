"""A volume as a guest has it now. Only the domain's XML says which file or device that is: a record may lag behind."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from xml.etree import ElementTree as ET

from msgspec.structs import replace

from kilonova.bus.guest import Disk
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml import domain
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.binding import Domain, libvirt
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.drives import Drive


@dataclass(frozen=True, slots=True)
class AttachedVolume:
    """Each property asks libvirt again. disk: as in the guest's record."""

    host: Hypervisor
    domain: Domain
    disk: Disk

    @property
    def target(self) -> str:
        """libvirt's name of the disk, as vdb."""
        return self._attributes("target")["dev"]

    @property
    def source(self) -> str:
        """Its file or device, or the name of a network disk."""
        found = self._attributes("source")
        return found.get("file") or found.get("dev") or found["name"]

    @property
    def format(self) -> str:
        """The format of its source."""
        return self._attributes("driver")["type"]

    def xml_of(self, drive: Drive) -> str:
        """Return the XML of another drive for this guest."""
        return domain.disk_xml(self.host, domains.record_of(self.domain).spec, drive, ())

    def redefine(self, drive: Drive) -> None:
        """Give the disk another source in the domain's definition and record. A running QEMU is not changed."""
        flags = libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE
        definition, new = ET.fromstring(self.domain.XMLDesc(flags)), ET.fromstring(self.xml_of(drive))
        element, of_source = self._element(definition), ("driver", "source", "auth", "backingStore")
        element.set("type", drive.type)
        element[:] = [
            *(one for one in new if one.tag in of_source),
            *(one for one in element if one.tag not in of_source),
        ]
        self.host.connection.get().defineXML(ET.tostring(definition, encoding="unicode"))
        self.note(drive.disk)

    def note(self, disk: Disk) -> None:
        """Replace the disk in the guest's record."""
        record = domains.record_of(self.domain)
        disks = tuple(disk if one.volume_id == self.disk.volume_id else one for one in record.spec.disks)
        domains.keep_record(self.domain, replace(record, spec=replace(record.spec, disks=disks)))

    def refuse_if_suspended(self) -> None:
        """Raises GuestUnharmed: the saved memory of a guest names the present source."""
        if self.domain.hasManagedSaveImage():
            raise GuestUnharmed(reason="the files of its volumes cannot change while it is suspended")

    def _attributes(self, tag: str) -> dict[str, str]:
        return next(self._element(domains.xml(self.domain)).iterfind(tag)).attrib

    def _element(self, domain: ET.Element) -> ET.Element:
        found = domain.find(f"devices/disk[serial='{self.disk.volume_id}']")
        if found is None:
            raise _not_attached(self.disk.volume_id)
        return found


@contextmanager
def changing(host: Hypervisor, server: str, volume: str | None) -> Iterator[AttachedVolume]:
    """A volume of a guest. Raises GuestNotFound; GuestUnharmed if the guest lacks it, and for failures in the block."""
    domain = domains.get(host, server)
    with errors.translated(server, GuestUnharmed):
        disk = next((one for one in domains.record_of(domain).spec.disks if volume and one.volume_id == volume), None)
        if disk is None:
            raise _not_attached(volume)
        yield AttachedVolume(host, domain, disk)


def _not_attached(volume: str | None) -> GuestUnharmed:
    return GuestUnharmed(reason=f"it has no volume {volume}")
