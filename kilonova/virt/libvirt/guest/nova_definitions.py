"""Changes what nova-compute has defined differently in an adopted domain, as soon as the domain is inactive.

Nova may let libvirt create a guest's taps, and keeps its UEFI variables in libvirt's directory.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.virt.libvirt.domain_xml.elements import put, to_text
from kilonova.virt.libvirt.domain_xml.interface import set_tap
from kilonova.virt.libvirt.guest import domain_metadata, domains, save_images
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.network import bindings
from kilonova.virt.libvirt.privileged import as_root

_RECORD: Final = f"metadata/{{{domain_metadata.NAMESPACE}}}guest"


def convert(host: Hypervisor, domain: Domain, *, for_nova: bool = False) -> None:
    """Convert an inactive domain. Does nothing to one that Kilonova has defined on this host.

    for_nova: only give it the taps that it would have on an adopted host; see `bindings.find_bridge_for_libvirt`.
    """
    if domain.isActive():
        return
    xml = ET.fromstring(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE))
    vifs = domains.read_record(domain).spec.vifs if for_nova or host.adopted else ()
    bridges = {
        host.get_tap_name(vif.id): bindings.find_bridge_for_libvirt(host, vif, for_nova=for_nova) for vif in vifs
    }
    changed = _set_taps(xml, bridges)
    if domain.hasManagedSaveImage():
        if changed or host.adopted:
            _convert_saved(host, domain, xml, bridges)
    elif not for_nova:
        changed |= _move_variables(host, xml)
    if changed:
        host.connection.get().defineXML(to_text(xml))


def _convert_saved(host: Hypervisor, domain: Domain, definition: ET.Element, bridges: Mapping[str, str | None]) -> None:
    """Convert the XML with which a suspended domain resumes. It lacks Kilonova's record if Nova has saved it."""
    saved = ET.fromstring(domain.managedSaveGetXMLDesc(libvirt.VIR_DOMAIN_XML_SECURE))
    lacks_record = saved.find(_RECORD) is None
    if lacks_record:
        next(saved.iterfind("metadata")).extend(definition.findall(_RECORD))
    if _set_taps(saved, bridges) or lacks_record:
        save_images.set_xml(host, domain, to_text(saved))


def delete_saved_record(host: Hypervisor, domain: Domain) -> None:
    """Remove Kilonova's record from the XML with which a suspended domain resumes."""
    saved = ET.fromstring(domain.managedSaveGetXMLDesc(libvirt.VIR_DOMAIN_XML_SECURE))
    if (record := saved.find(_RECORD)) is not None:
        next(saved.iterfind("metadata")).remove(record)
        save_images.set_xml(host, domain, to_text(saved))


def _set_taps(xml: ET.Element, bridges: Mapping[str, str | None]) -> bool:
    """Return whether anything has changed. bridges: on which libvirt is to create taps, by their names."""
    changed = False
    for interface in xml.iterfind("devices/interface[target]"):
        target = next(interface.iterfind("target"))
        bridge = bridges.get(tap := target.get("dev", ""))
        sources = [source.get("bridge") for source in interface.iterfind("source")]
        is_set = bridge in sources if bridge else target.get("managed") == "no"
        if interface.get("type") in ("ethernet", "bridge") and not is_set:
            set_tap(interface, tap, bridge)
            changed = True
    return changed


def _move_variables(host: Hypervisor, xml: ET.Element) -> bool:
    # A repetition after a crash finds the file gone, and only changes the definition.
    directory, path = host.get_directory(xml.findtext("uuid", "")), xml.findtext("os/nvram")
    is_uefi = xml.find("os[@firmware='efi']") is not None or xml.find("os/loader[@type='pflash']") is not None
    is_ours = path is not None and Path(path).name == directory.nvram.name
    if is_ours or not is_uefi or xml.find("os/loader[@stateless='yes']") is not None or not directory.path.exists():
        return False
    as_root.move_nvram(Path(path).name if path else f"{xml.findtext('name')}_VARS.fd", directory.nvram)
    put(xml, "os/nvram", directory.nvram)
    return True
