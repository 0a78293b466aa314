"""Domain XML and host settings of ports whose `binding:profile` names a PCI function: SR-IOV, vDPA and Cyborg's."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.core.pci import ports
from kilonova.core.pci.addresses import is_address
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml import host_devices, properties
from kilonova.virt.libvirt.domain_xml.elements import add, put
from kilonova.virt.libvirt.host import sysfs
from kilonova.virt.libvirt.host.hypervisor import Hypervisor

VIF_TYPES: Final = ("hw_veb", "hostdev_physical")

_OFFLOADED: Final = (("ovs", "direct"), ("ovs", "vdpa"))
_BY_ALIAS: Final = ("macvtap", "vdpa")  # their elements name a device file or an interface, and no address


def build_element(host: Hypervisor, spec: GuestSpec, vif: Vif, queues: int = 1) -> ET.Element:
    """Build the device element of a port. libvirt sets a virtual function's MAC address and VLAN.

    queues: of a macvtap interface.
    Raises GuestAborted if the port has no function, and GuestFailed if the host lacks it.
    """
    if vif.vnic_type not in ports.ALL_VNIC_TYPES or not is_address(vif.pci_slot):
        raise GuestAborted(reason=f"SR-IOV port {vif.id} needs a supported vnic_type and a pci_slot in its profile")
    if vif.vif_type == "hostdev_physical":
        return host_devices.build_pci_device(vif.pci_slot)
    if vif.vnic_type == "vdpa":
        element = _build_vdpa(vif)
    elif vif.vnic_type == "macvtap":
        element = _build_macvtap(host, spec, vif, queues)
    else:
        element = ET.Element("interface", type="hostdev", managed="yes")
        add(element, "source/address", type="pci", **host_devices.split_address(vif.pci_slot))
    add(element, "mac", address=vif.mac)
    put(element, "alias/@name", _get_alias(vif))
    if vif.vif_type == "hw_veb" and (vlan := int(vif.details.get("vlan") or 0)):
        add(element, "vlan/tag", id=vlan)
    return element


def _build_vdpa(vif: Vif) -> ET.Element:
    if (path := sysfs.find_vdpa_device(vif.pci_slot)) is None:
        raise GuestFailed(reason=f"the function of port {vif.id} has no vhost-vdpa device")
    element = ET.Element("interface", type="vdpa")
    add(element, "source", dev=path)
    add(element, "model", type="virtio")
    return element


def _build_macvtap(host: Hypervisor, spec: GuestSpec, vif: Vif, queues: int) -> ET.Element:
    if (name := sysfs.find_interface(vif.pci_slot)) is None:
        raise GuestFailed(reason=f"the function of port {vif.id} has no network interface on the host")
    element, model = ET.Element("interface", type="direct"), properties.VIF_MODEL.get_value(spec)
    add(element, "source", dev=name, mode="passthrough")
    add(element, "model", type=model)
    if model == "virtio":
        put(element, "driver/@name", None if host.settings.emulated else "vhost")
        put(element, "driver/@queues", queues if queues > 1 else None)
        put(element, "driver/@rx_queue_size", host.settings.rx_queue_size)
        put(element, "driver/@packed", properties.PACKED_RING.get_value(spec))
    properties.apply(properties.INTERFACE_PROPERTIES, spec, element)
    return element


def find(domain: ET.Element, vif: Vif) -> ET.Element | None:
    """Return the device of a port in the XML of a domain."""
    if alias := _get_alias(vif):
        return domain.find(f"devices/interface/alias[@name='{alias}']/..")
    if not is_address(vif.pci_slot):
        return None
    conditions = "".join(f"[@{part}='{value}']" for part, value in host_devices.split_address(vif.pci_slot).items())
    return domain.find(f"devices/*/source/address{conditions}/../..")


def _get_alias(vif: Vif) -> str | None:
    return f"ua-{vif.id}" if vif.vnic_type in _BY_ALIAS else None


def plug(host: Hypervisor, vif: Vif) -> None:
    """Let the guest of a trusted port change the MAC address of its function, and receive all traffic.

    Raises GuestFailed if a port with a claimed function has a binding that would not use it.
    """
    is_claimed = vif.pci_request is not None or vif.vnic_type in ports.ACCELERATOR_VNIC_TYPES
    if is_claimed and vif.vif_type not in VIF_TYPES and (vif.vif_type, vif.vnic_type) not in _OFFLOADED:
        raise GuestFailed(reason=f"the {vif.vnic_type} port {vif.id} has the unsuitable binding type {vif.vif_type}")
    if _is_trusted(vif):
        _set_trust(host, vif, "on")


def unplug(host: Hypervisor, known: Collection[Vif], keep: Collection[Vif]) -> None:
    """Withdraw the trust from the functions of a guest's ports, except for those in `keep`."""
    for vif in filter(_is_trusted, known):
        if vif.pci_slot not in (other.pci_slot for other in keep if _is_trusted(other)):
            with suppress(GuestFailed):  # the function is gone, and its trust with it
                _set_trust(host, vif, "off")


def _is_trusted(vif: Vif) -> bool:
    """Return whether a port has a trusted function. One that an administrator has assigned keeps its settings."""
    claimed = vif.pci_request is not None and (vif.vif_type, vif.vnic_type) == ("hw_veb", "direct")
    return claimed and ports.is_trusted(vif.profile.get("trusted"))


def _set_trust(host: Hypervisor, vif: Vif, state: str) -> None:
    if (function := sysfs.find_virtual_function(vif.pci_slot)) is None:
        raise GuestFailed(reason=f"the host has no virtual function for port {vif.id}")
    host.run(["ip", "link", "set", function[0], "vf", str(function[1]), "trust", state])
