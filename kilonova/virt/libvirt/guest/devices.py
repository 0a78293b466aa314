"""Attaches volumes and ports to guests, and detaches them.

A device is listed in Kilonova's metadata in the domain before anything is connected, and is removed from that list
last. The live domain and its persistent definition are checked separately, because a killed agent may have changed only
one of them.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from msgspec.structs import replace

from kilonova.bus.guest import Disk
from kilonova.core import clock
from kilonova.virt.driver import Device, GuestAborted, GuestFailed, GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml import domain as domain_xml
from kilonova.virt.libvirt.guest import domains, hotplug
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.network import bandwidth, interfaces
from kilonova.virt.libvirt.storage import volumes

_DETACH_RETRY_INTERVAL: Final = (
    2.0  # seconds, besides the five that libvirt waits: a guest that is booting misses the request
)


def attach(host: Hypervisor, server: str, device: Device) -> None:
    """Connect a volume or port to the host and attach it to the guest. Idempotent."""
    domain = domains.get(host, server)
    hotplug.check_power_state(domains.get_power_state(domain), attach=True)
    try:
        with errors.translate(server, GuestUnharmed):
            _update_record(domain, device, present=True)
            _add(domain, device, _connect(host, domain, device))
            if not isinstance(device, Disk) and domain.isActive():
                bandwidth.apply(host, domains.read_record(domain).spec, [device])
    except (GuestUnharmed, GuestFailed, GuestAborted):
        if _find(domain, device) is None:
            with errors.log_cleanup_failure(f"The device that guest {server} did not get"):
                _clean_up(host, domain, device)
            if _find(domain, device, inactive=True) is None:  # a connection that is left ends with the guest's run
                _update_record(domain, device, present=False)
        raise


def detach(host: Hypervisor, server: str, device: Device, timeout: int) -> None:
    """Detach a volume or port from the guest and disconnect it from the host. Idempotent.

    Raises GuestUnharmed if the guest does not release the device within `timeout` seconds.
    """
    domain, deadline = domains.get(host, server), clock.monotonic() + timeout
    if _find(domain, device) is not None:
        hotplug.check_power_state(domains.get_power_state(domain), attach=False)
    with errors.translate(server, GuestUnharmed):
        while (element := _find_live(domain, device)) is not None:
            _request_detach(domain, device, element)
            released = domains.wait_until(lambda: _find_live(domain, device) is None, _DETACH_RETRY_INTERVAL)
            if not released and clock.monotonic() >= deadline:
                raise GuestUnharmed(reason=f"the guest has not released the device within {timeout} seconds")
    _clean_up(host, domain, device)


def _connect(host: Hypervisor, domain: Domain, device: Device) -> str:
    """Connect a device to the host. Returns its XML."""
    spec = domains.read_record(domain).spec
    if isinstance(device, Disk):
        versions = domains.read_xml(domain), domains.read_xml(domain, inactive=True)
        taken = {target.attrib["dev"] for xml in versions for target in xml.iterfind("devices/disk/target")}
        return domain_xml.build_disk_xml(host, spec, volumes.connect(host, spec.uuid, device), taken)
    interfaces.plug(host, spec, device)
    return domain_xml.build_interface_xml(host, spec, device)


def _add(domain: Domain, device: Device, xml: str) -> None:
    running, defined = _find_live(domain, device), _find(domain, device, inactive=True)
    flags = libvirt.VIR_DOMAIN_AFFECT_LIVE if domain.isActive() and running is None else 0
    flags |= libvirt.VIR_DOMAIN_AFFECT_CONFIG if defined is None else 0
    if flags:
        domain.attachDeviceFlags(running or defined or xml, flags)


def _request_detach(domain: Domain, device: Device, xml: str) -> None:
    try:
        domain.detachDeviceFlags(xml, libvirt.VIR_DOMAIN_AFFECT_LIVE)
    except libvirt.libvirtError as error:
        in_progress = "already in the process of unplug" in str(error)  # libvirt has no error code for this
        if not in_progress and not domains.wait_until(
            lambda: _find_live(domain, device) is None, _DETACH_RETRY_INTERVAL
        ):
            raise


def _clean_up(host: Hypervisor, domain: Domain, device: Device) -> None:
    """Remove an unused device from the domain's definition, from the host, and from Kilonova's domain metadata."""
    if (defined := _find(domain, device, inactive=True)) is not None:
        domain.detachDeviceFlags(defined, libvirt.VIR_DOMAIN_AFFECT_CONFIG)
    spec = domains.read_record(domain).spec
    if isinstance(device, Disk):
        for disk in (device, *spec.disks):  # their connections may differ
            if disk.volume_id == device.volume_id:
                volumes.disconnect(host, spec.uuid, disk)
    else:
        interfaces.unplug_guest(host, spec.uuid, spec.vifs, keep=[vif for vif in spec.vifs if vif.id != device.id])
    _update_record(domain, device, present=False)


def _update_record(domain: Domain, device: Device, *, present: bool) -> None:
    record = domains.read_record(domain)
    if isinstance(device, Disk):
        disks = tuple(disk for disk in record.spec.disks if not disk.volume_id or disk.volume_id != device.volume_id)
        spec = replace(record.spec, disks=(*disks, device) if present else disks)
    else:
        vifs = tuple(vif for vif in record.spec.vifs if vif.id != device.id)
        spec = replace(record.spec, vifs=(*vifs, device) if present else vifs)
    domains.write_record(domain, replace(record, spec=spec))


def _find_live(domain: Domain, device: Device) -> str | None:
    return _find(domain, device) if domain.isActive() else None


def _find(domain: Domain, device: Device, *, inactive: bool = False) -> str | None:
    """Return the XML of a device in the live domain or, if `inactive`, in its persistent definition."""
    xml = domains.read_xml(domain, inactive=inactive)
    if isinstance(device, Disk):
        element = domains.find_volume(xml, device.volume_id)
    else:  # the caller may know only the id of a port that was deleted
        vif = next((vif for vif in domains.read_record(domain).spec.vifs if vif.id == device.id), device)
        element = interfaces.find_element(xml, vif)
    return None if element is None else ET.tostring(element, encoding="unicode")
