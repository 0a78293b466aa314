"""Looks up, inspects, stops and undefines the libvirt domains of guests.

A domain without Kilonova's metadata record is foreign: the driver neither lists nor changes it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.core import clock, states
from kilonova.virt.driver import GuestNotFound, GuestState
from kilonova.virt.libvirt.errors import ignore
from kilonova.virt.libvirt.guest import domain_metadata, nova_metadata
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt

USER_ALIAS_PREFIX: Final = "ua-"
_POLL_SECONDS: Final = 0.1
_NAME: Final = re.compile(r"\w[\w.@:+ -]{0,199}", re.ASCII)


def format_uuid_name(server: str) -> str:
    """Return the name that earlier releases gave to all domains. It is used if the instance name cannot be."""
    return f"kn-{server}"


def choose_name(host: Hypervisor, server: str, wanted: str) -> str:
    """Return `wanted` as the name of a server's domain, unless libvirt would refuse it or another domain has it."""
    if not _NAME.fullmatch(wanted):
        return format_uuid_name(server)
    with ignore(libvirt.VIR_ERR_NO_DOMAIN):
        if host.connection.get().lookupByName(wanted).UUIDString() != server:
            return format_uuid_name(server)
    return wanted


def find(host: Hypervisor, server: str) -> Domain | None:
    """Return the domain of a guest, if the host has it."""
    domain = _look_up(host, server)
    return domain if domain is not None and _has_record(domain) else None


def for_long_call(host: Hypervisor, domain: Domain) -> Domain:
    """Return the domain on a separate connection, for a call that can take minutes.

    In libvirt's client, the thread with the oldest pending call sends the calls of all others. libvirt 9.0 can fail to
    wake that thread, and each other call on the connection then waits for the next keepalive message.
    """
    return host.connection.open_separate().lookupByUUIDString(domain.UUIDString())


def is_foreign(host: Hypervisor, server: str) -> bool:
    """Return whether the host has a domain with the server's uuid that Kilonova did not create."""
    domain, xml_text = _look_up(host, server), None
    with ignore(libvirt.VIR_ERR_NO_DOMAIN):
        xml_text = None if domain is None else domain.XMLDesc()
    return xml_text is not None and domain_metadata.from_xml(xml_text) is None


def _has_record(domain: Domain) -> bool:
    metadata = None
    with ignore(libvirt.VIR_ERR_NO_DOMAIN, libvirt.VIR_ERR_NO_DOMAIN_METADATA):
        metadata = domain.metadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, domain_metadata.NAMESPACE)
    return metadata is not None


def _look_up(host: Hypervisor, server: str) -> Domain | None:
    try:
        return host.connection.get().lookupByUUIDString(server)
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:
            raise
        return None


def get(host: Hypervisor, server: str) -> Domain:
    """Return the domain of a guest. Raises GuestNotFound."""
    domain = find(host, server)
    if domain is None:
        raise GuestNotFound(server=server)
    return domain


def list_with_records(host: Hypervisor) -> list[tuple[Domain, Record]]:
    """Return the libvirt domain of each guest on a host, with the record that Kilonova keeps in its metadata."""
    guests = []
    for domain in host.connection.get().listAllDomains():
        with ignore(libvirt.VIR_ERR_NO_DOMAIN, libvirt.VIR_ERR_NO_DOMAIN_METADATA):
            guests.append((domain, read_record(domain)))
    return guests


def read_record(domain: Domain) -> Record:
    """Read the record of the guest's spec that Kilonova keeps in the domain's metadata."""
    return domain_metadata.from_element(
        ET.fromstring(domain.metadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, domain_metadata.NAMESPACE))
    )


def write_record(domain: Domain, changed: Record) -> None:
    """Replace Kilonova's record, and Nova's metadata with it, in the running domain and in its definition."""
    set_record(domain, changed)
    element = nova_metadata.to_element(changed.spec, qualified=False)
    _set_metadata(domain, element, nova_metadata.PREFIX, nova_metadata.NAMESPACE)


def set_record(domain: Domain, record: Record | None) -> None:
    """Replace or remove only Kilonova's record."""
    element = None if record is None else domain_metadata.to_element(record, qualified=False)
    _set_metadata(domain, element, domain_metadata.PREFIX, domain_metadata.NAMESPACE)


def _set_metadata(domain: Domain, element: ET.Element | None, prefix: str, namespace: str) -> None:
    text = None if element is None else ET.tostring(element, encoding="unicode")
    domain.setMetadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, text, prefix, namespace, get_affect_flags(domain))


def get_affect_flags(domain: Domain) -> int:
    """Return the flags that apply a change to the running domain and to its definition, as far as these exist."""
    live = libvirt.VIR_DOMAIN_AFFECT_LIVE if domain.isActive() else 0
    return int(live | (libvirt.VIR_DOMAIN_AFFECT_CONFIG if domain.isPersistent() else 0))


def read_xml(domain: Domain, *, inactive: bool = False) -> ET.Element:
    """Return the parsed XML of the live domain or, if `inactive`, of its persistent definition."""
    return ET.fromstring(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE if inactive else 0))


def get_volume_id(disk: ET.Element) -> str | None:
    """Return the volume id of a <disk>: its serial number, or its alias if it is a LUN or floppy, which have none."""
    alias = next((element.attrib["name"] for element in disk.iterfind("alias")), "")
    return alias.removeprefix(USER_ALIAS_PREFIX) if alias.startswith(USER_ALIAS_PREFIX) else disk.findtext("serial")


def find_volume(domain: ET.Element, volume_id: str | None) -> ET.Element | None:
    """Return the <disk> of a volume in a domain's XML."""
    return next(
        (disk for disk in domain.iterfind("devices/disk") if volume_id and get_volume_id(disk) == volume_id), None
    )


def get_disk_files(domain: ET.Element) -> dict[Path, str]:
    """Return the target name, such as vda, of each file-backed disk in a domain's XML, by path."""
    return {
        Path(source.attrib["file"]): target.attrib["dev"]
        for disk in domain.iterfind("devices/disk")
        for source in disk.iterfind("source[@file]")
        for target in disk.iterfind("target")
    }


def get_power_state(domain: Domain) -> int:
    """Return the domain's power state as a `core.states` constant. Shutting down counts as running."""
    now, _reason = domain.state()
    if now == libvirt.VIR_DOMAIN_SHUTOFF:
        return states.POWER_SUSPENDED if domain.hasManagedSaveImage() else states.SHUTDOWN
    return {
        libvirt.VIR_DOMAIN_PAUSED: states.POWER_PAUSED,
        libvirt.VIR_DOMAIN_CRASHED: states.CRASHED,
        libvirt.VIR_DOMAIN_PMSUSPENDED: states.POWER_SUSPENDED,
    }.get(now, states.RUNNING)


def get_state(domain: Domain, record: Record | None = None) -> GuestState:
    """Return the current GuestState of a domain. record: its record, if that has been read already."""
    name, power_state = (record or read_record(domain)).spec.name, get_power_state(domain)
    crashed = [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_CRASHED]
    return GuestState(
        domain.UUIDString(), name, power_state, power_state == states.SHUTDOWN and domain.state() == crashed
    )


def stop(domain: Domain) -> None:
    """Force a domain off, and delete its managed save image."""
    with ignore(libvirt.VIR_ERR_OPERATION_INVALID, libvirt.VIR_ERR_NO_DOMAIN):  # it is off, or gone
        domain.destroy()
    with ignore(libvirt.VIR_ERR_NO_DOMAIN):
        if domain.hasManagedSaveImage():
            domain.managedSaveRemove()


def undefine(domain: Domain) -> None:
    """Undefine a domain, preserving its UEFI variables and TPM state."""
    with ignore(libvirt.VIR_ERR_NO_DOMAIN):
        domain.undefineFlags(
            libvirt.VIR_DOMAIN_UNDEFINE_MANAGED_SAVE
            | libvirt.VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA
            | libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM
        )


def wait_until(reached: Callable[[], object], seconds: float) -> bool:
    """Poll `reached` for up to `seconds`, and return whether it became true."""
    deadline = clock.monotonic() + seconds
    while not reached():
        if clock.monotonic() >= deadline:
            return False
        clock.sleep(_POLL_SECONDS)
    return True
