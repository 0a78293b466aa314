"""Brings the host's paths in an inactive domain up to date, because they do not outlast a reboot or a lost connection.

Such paths are in the definition, and in the XML that a suspended guest has saved.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from xml.etree import ElementTree as ET

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.virt.libvirt.domain_xml.elements import to_text
from kilonova.virt.libvirt.guest import domains, passthrough, save_images
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.network import sr_iov
from kilonova.virt.libvirt.storage import shares, volumes
from kilonova.virt.libvirt.storage.prepared_disk import Drive


def refresh(host: Hypervisor, domain: Domain) -> None:
    """Reconnect all that an inactive domain needs to start.

    Raises OSError, SubprocessError, ShareFailed or GuestFailed if a device cannot be shown to be the guest's own.
    """
    spec = domains.read_record(domain).spec
    passthrough.check_models(spec)
    mounts = {share.tag: shares.remount(host, spec.uuid, share) for share in spec.shares}
    drives: dict[str | None, Drive] = {}

    def update(xml: ET.Element) -> None:
        for element in xml.iterfind("devices/disk[source]"):
            volume = domains.get_volume_id(element)
            disk = next((disk for disk in spec.disks if volume and disk.volume_id == volume and disk.connection), None)
            if disk is not None:
                drives[volume] = drives.get(volume) or volumes.reconnect(host, spec.uuid, disk)
                _set_source(element, drives[volume])
            elif element.get("type") == "block":
                raise OSError("it has a block device that is none of its volumes; a hard reboot removes it")
        _set_mounts(xml, mounts)
        _set_functions(host, spec, xml)

    update_definitions(host, domain, update)


def update_definitions(host: Hypervisor, domain: Domain, update: Callable[[ET.Element], None]) -> None:
    """Change the definition of an inactive domain, and the XML with which it resumes if it is suspended."""
    if (definition := _change(_read_definition(domain), update)) is not None:
        host.connection.get().defineXML(definition)
    if domain.hasManagedSaveImage():
        saved = _change(domain.managedSaveGetXMLDesc(libvirt.VIR_DOMAIN_XML_SECURE), update)
        if saved is not None:
            save_images.set_xml(host, domain, saved)


def refresh_volume(host: Hypervisor, domain: Domain, disk: Disk) -> None:
    """Reconnect one volume of an inactive domain, and update its definition. Raises OSError and SubprocessError."""

    def update(xml: ET.Element) -> None:
        if (element := domains.find_volume(xml, disk.volume_id)) is not None:
            _set_source(element, volumes.reconnect(host, domain.UUIDString(), disk))

    if (definition := _change(_read_definition(domain), update)) is not None:
        host.connection.get().defineXML(definition)


def adopt_volumes(host: Hypervisor, domain: Domain, disks: Iterable[Disk]) -> None:
    """Record the connections that nova-compute or an earlier release has made for a domain."""
    xml = domains.read_xml(domain)
    for disk in disks:
        if disk.connection and (element := domains.find_volume(xml, disk.volume_id)) is not None:
            source = next(element.iterfind("source"))
            path = source.get("file") or (source.get("dev") if domain.isActive() else None)
            volumes.adopt(host, domain.UUIDString(), disk, path)


def _read_definition(domain: Domain) -> str:
    return str(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE))


def _change(text: str, update: Callable[[ET.Element], None]) -> str | None:
    """Return a domain's XML after an update; None if that has changed nothing."""
    xml = ET.fromstring(text)
    before = to_text(xml)
    update(xml)
    return None if (after := to_text(xml)) == before else after


def _set_source(element: ET.Element, drive: Drive) -> None:
    source = next(element.iterfind("source"))
    if "dev" in source.attrib:
        source.set("dev", drive.source)
    elif (
        drive.disk.connection_type == "nfs" and (old := Path(source.attrib["file"])).parent != Path(drive.source).parent
    ):
        source.set("file", str(Path(drive.source).with_name(old.name)))  # the record may not know the last snapshot
        element[:] = [child for child in element if child.tag != "backingStore"]  # libvirt reads the headers instead


def _set_mounts(xml: ET.Element, mounts: Mapping[str, Path]) -> None:
    for element in xml.iterfind("devices/filesystem"):
        next(element.iterfind("source")).set("dir", str(mounts[next(element.iterfind("target")).attrib["dir"]]))


def _set_functions(host: Hypervisor, spec: GuestSpec, xml: ET.Element) -> None:
    """Update the interface name of each macvtap port, and the device file of each vDPA port."""
    for vif in spec.vifs:
        for element in xml.iterfind(f"devices/interface/mac[@address='{vif.mac.lower()}']/.."):
            if vif.pci_slot and element.get("type") in ("direct", "vdpa"):
                current = next(sr_iov.build_element(host, spec, vif).iterfind("source"))
                next(element.iterfind("source")).set("dev", current.attrib["dev"])
