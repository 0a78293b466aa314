"""Takes host devices from a running guest while its memory is saved or sent, and gives them back afterwards.

QEMU cannot save the state of a passed-through device. Only the live domain loses the device: the guest's record still
names it, so it stays claimed, and `restore` can follow a crash.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.core import clock, states
from kilonova.virt.driver import GuestFailed, GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import to_text
from kilonova.virt.libvirt.guest import domain_metadata, domains
from kilonova.virt.libvirt.host import sysfs
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.network import bindings, sr_iov
from kilonova.virt.live_migration import CannotMigrate

LOG = logging.getLogger(__name__)

_DETACH_SECONDS: Final = 160.0
_RETRY_SECONDS: Final = 2.0  # a guest that is booting misses the request
_PATHS: Final = ("devices/hostdev", "devices/interface[@type='hostdev']", "devices/interface[@type='vdpa']")
_MDEVS: Final = "devices/hostdev[@type='mdev']/source/address"


def check_migratable(domain: Domain) -> None:
    """Raise CannotMigrate unless each host device of a running guest is a claimed port or mediated device."""
    xml = domains.read_xml(domain)
    if not (devices := _list_devices(xml)):
        return
    spec = domains.read_record(domain).spec
    of_ports, mdevs = _find_ports(xml, spec), {device.uuid for device in spec.mdevs}
    if any(device not in of_ports and _identify(device).get("uuid") not in mdevs for device in devices):
        raise CannotMigrate(reason="the guest has PCI devices of its host")
    if of_ports and domains.get_power_state(domain) != states.RUNNING:
        raise CannotMigrate(reason="a paused guest cannot release its SR-IOV ports")


def check_models(spec: GuestSpec) -> None:
    """Raise GuestFailed if another kind of device has one of the guest's PCI addresses, which a reboot can change."""
    of_aliases = [wanted for request in spec.pci_requests if not request.requester for wanted in request.specs]
    expected = dict.fromkeys(spec.pci_devices, of_aliases)
    for vif in spec.vifs:
        vendor, _, product = str(vif.profile.get("pci_vendor_info") or "").partition(":")
        if vif.pci_slot and product:
            expected[vif.pci_slot] = [{"vendor_id": vendor, "product_id": product}]
    for device in sysfs.list_pci_devices() if expected else ():
        actual = {"vendor_id": device.vendor_id, "product_id": device.product_id}
        models = expected.get(device.address) or [{}]
        if not any(all(model.get(key, value).lower() == value for key, value in actual.items()) for model in models):
            LOG.error("Guest %s has the PCI address %s, which now is that of %s", spec.uuid, device.address, actual)
            raise GuestFailed(reason="another device has the address of one of its PCI devices; migrate the server")


def detach_ports(domain: Domain) -> None:
    """Take the functions of its ports from a guest, for a live migration. Raises GuestUnharmed."""
    _detach(domain, _find_ports(domains.read_xml(domain), domains.read_record(domain).spec))


def detach_all(domain: Domain) -> None:
    """Take all host devices from a guest, for a suspension. Raises GuestUnharmed."""
    _detach(domain, _list_devices(domains.read_xml(domain)))


def restore(host: Hypervisor, domain: Domain) -> None:
    """Give an active guest the host devices that it lacks. A failure is logged, because the guest runs all the same."""
    spec = domains.read_record(domain).spec
    if not (spec.pci_devices or spec.mdevs or spec.accelerators or any(vif.pci_slot for vif in spec.vifs)):
        return
    if not domain.isActive():
        return
    for vif in _list_ports(spec):
        if sr_iov.find(domains.read_xml(domain, inactive=True), vif) is None:  # after a live migration
            try:
                _attach(domain, sr_iov.build_element(host, spec, vif), libvirt.VIR_DOMAIN_AFFECT_CONFIG)
            except GuestFailed as error:
                LOG.error("Guest %s lacks port %s until a hard reboot: %s", spec.uuid, vif.id, error.text)
    for device in _list_devices(domains.read_xml(domain, inactive=True)):
        if not _is_attached(domain, device):
            _attach(domain, device, libvirt.VIR_DOMAIN_AFFECT_LIVE)


def use_destination_mdevs(domain: ET.Element, offer: ET.Element) -> None:
    """Replace the mediated devices in a migrating domain's XML by those of the destination. Raises CannotMigrate."""
    if domain.find(_MDEVS) is None:
        return
    records = (domain_metadata.from_xml(to_text(xml)) for xml in (domain, offer))
    ours, theirs = (sorted(record.spec.mdevs if record else (), key=lambda row: row.type) for record in records)
    if [device.type for device in ours] != [device.type for device in theirs]:
        raise CannotMigrate(reason="the destination offers mediated devices of other types")
    uuids = {old.uuid: new.uuid for old, new in zip(ours, theirs, strict=True)}
    for address in domain.iterfind(_MDEVS):
        address.set("uuid", uuids[address.attrib["uuid"]])


def _detach(domain: Domain, devices: Iterable[ET.Element]) -> None:
    deadline = clock.monotonic() + _DETACH_SECONDS
    for device in devices:
        while not _request_detach(domain, device):
            if clock.monotonic() >= deadline:
                raise GuestUnharmed(reason=f"the guest has not released a device within {_DETACH_SECONDS:g} seconds")


def _request_detach(domain: Domain, device: ET.Element) -> bool:
    """Ask the guest to release a device, and return whether it does so soon."""
    with errors.translate(domain.UUIDString(), GuestUnharmed):
        try:
            domain.detachDeviceFlags(to_text(device), libvirt.VIR_DOMAIN_AFFECT_LIVE)
        except libvirt.libvirtError as error:
            if "already in the process of unplug" not in str(error) and _is_attached(domain, device):
                raise
        return domains.wait_until(lambda: not _is_attached(domain, device), _RETRY_SECONDS)


def _attach(domain: Domain, device: ET.Element, flags: int) -> None:
    try:
        domain.attachDeviceFlags(to_text(device), flags)
    except libvirt.libvirtError as error:
        if errors.is_connection_lost(error):
            raise
        LOG.error("Guest %s lacks a host device until a hard reboot: %s", domain.UUIDString(), error)


def _is_attached(domain: Domain, device: ET.Element) -> bool:
    return _identify(device) in map(_identify, _list_devices(domains.read_xml(domain)))


def _identify(device: ET.Element) -> dict[str, str]:
    """Return the attributes that name the host's side of a device."""
    return next((source.attrib for path in ("source/address", "source") for source in device.iterfind(path)), {})


def _list_devices(xml: ET.Element) -> list[ET.Element]:
    return [device for path in _PATHS for device in xml.iterfind(path)]


def _list_ports(spec: GuestSpec) -> list[Vif]:
    """Return the ports with a claimed function that is passed through. A macvtap port moves with the guest."""
    return [
        vif for vif in spec.vifs if vif.pci_request and bindings.is_pci_function(vif) and vif.vnic_type != "macvtap"
    ]


def _find_ports(xml: ET.Element, spec: GuestSpec) -> list[ET.Element]:
    return [device for vif in _list_ports(spec) if (device := sr_iov.find(xml, vif)) is not None]
