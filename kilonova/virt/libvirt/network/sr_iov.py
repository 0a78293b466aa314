"""Domain XML for SR-IOV ports. The PCI address comes from the admin-only `binding:profile`."""

from __future__ import annotations

import re
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import Vif
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.domain_xml.elements import add

VIF_TYPES: Final = ("hw_veb", "hostdev_physical")

_ADDRESS: Final = re.compile(r"(?P<domain>[0-9a-f]{4}):(?P<bus>[0-9a-f]{2}):(?P<slot>[0-9a-f]{2})\.(?P<function>[0-7])")


def build_device(vif: Vif) -> ET.Element:
    """Build the device element of an SR-IOV port. libvirt sets a virtual function's MAC address and VLAN.

    Raises GuestAborted if the port has no direct vnic_type or no pci_slot.
    """
    address = _parse_address(vif)
    if not address or vif.vnic_type not in ("direct", "direct-physical"):
        raise GuestAborted(reason=f"SR-IOV port {vif.id} needs a direct vnic_type and a pci_slot in its profile")
    if vif.vif_type == "hostdev_physical":
        element = ET.Element("hostdev", mode="subsystem", type="pci", managed="yes")
        add(element, "source/address", **address)
        return element
    element = ET.Element("interface", type="hostdev", managed="yes")
    add(element, "mac", address=vif.mac)
    add(element, "source/address", type="pci", **address)
    if vlan := int(vif.details.get("vlan") or 0):
        add(element, "vlan/tag", id=vlan)
    return element


def find(domain: ET.Element, vif: Vif) -> ET.Element | None:
    """Return the device of a port in the XML of a domain."""
    conditions = "".join(f"[@{part}='{value}']" for part, value in _parse_address(vif).items())
    return domain.find(f"devices/*/source/address{conditions}/../..") if conditions else None


def _parse_address(vif: Vif) -> dict[str, str]:
    match = _ADDRESS.fullmatch(str(vif.profile.get("pci_slot")).lower())
    return {part: f"0x{digits}" for part, digits in match.groupdict().items()} if match else {}
