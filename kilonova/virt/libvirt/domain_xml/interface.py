"""Builds the XML of a guest's network interfaces.

What a guest sees of a tap does not depend on what the tap is connected to. So it can migrate between hosts that plug it
differently.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.core.numa.serialization import load_guest
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.elements import add, put
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import bindings, sr_iov

_BACK_END: Final = ("source", "target", "virtualport", "script")
_MAX_TAP_QUEUES: Final = 256
_SMALL_PAGE_KB: Final = 4


def build_interface(host: Hypervisor, spec: GuestSpec, vif: Vif) -> ET.Element:
    """Build the device element of a port, which `interfaces.plug` connects. Raises GuestAborted and GuestFailed."""
    if bindings.is_pci_function(vif):
        return sr_iov.build_element(host, spec, vif, count_queues(host, spec))
    model, count = properties.VIF_MODEL.get_value(spec), count_queues(host, spec)
    interface = _build_vhost_user(host, spec, vif) if bindings.is_vhost_user(vif) else _build_tap(host, spec, vif)
    put(interface, "mac/@address", vif.mac or None)
    add(interface, "model", type=model)
    if host.settings.emulated or not spec.strict:  # an emulated CPU takes long to load iPXE
        add(interface, "rom", enabled="no")
    if model == "virtio":
        put(interface, "mtu/@size", vif.network.mtu)
        if host.settings.emulated and count == 1:  # as Nova does; libvirt migrates only if both have the element
            put(interface, "driver/@name", "qemu")
        put(interface, "driver/@queues", count if count > 1 else None)
        put(interface, "driver/@rx_queue_size", host.settings.rx_queue_size)
        put(interface, "driver/@packed", properties.PACKED_RING.get_value(spec))
    return interface


def count_queues(host: Hypervisor, spec: GuestSpec) -> int:
    """Return the number of queues of each of the guest's interfaces."""
    if properties.MULTIQUEUE.get_value(spec) and properties.VIF_MODEL.get_value(spec) == "virtio":
        return min(spec.vcpus, host.settings.max_queues or spec.vcpus, _MAX_TAP_QUEUES)
    return 1


def set_tap(interface: ET.Element, tap: str, bridge: str | None) -> None:
    """Let an interface use an existing tap. With the name of a Linux bridge, libvirt creates the tap on that."""
    interface[:] = [child for child in interface if child.tag not in _BACK_END]
    interface.set("type", "bridge" if bridge else "ethernet")
    put(interface, "source/@bridge", bridge)
    put(interface, "target/@dev", tap)
    put(interface, "target/@managed", None if bridge else "no")


def _build_tap(host: Hypervisor, spec: GuestSpec, vif: Vif) -> ET.Element:
    interface = ET.Element("interface")
    set_tap(interface, host.get_tap_name(vif.id), bindings.find_bridge_for_libvirt(host, vif))
    properties.apply(properties.INTERFACE_PROPERTIES, spec, interface)
    if bindings.has_tap_on_open_vswitch(vif) and properties.OUTBOUND_AVERAGE.get_value(spec):
        limits = next(interface.iterfind("bandwidth"))  # `network.bandwidth` applies this one
        limits.remove(next(limits.iterfind("outbound")))
        if not len(limits):
            interface.remove(limits)
    return interface


def _build_vhost_user(host: Hypervisor, spec: GuestSpec, vif: Vif) -> ET.Element:
    """Build a vhost-user interface. The switch must read the guest's memory, which only huge pages share."""
    cells = load_guest(spec.numa_topology).cells if spec.numa_topology else ()
    if not cells or any((cell.page_size or 0) <= _SMALL_PAGE_KB for cell in cells):
        raise GuestFailed(reason=f"port {vif.id} uses vhost-user, which needs huge pages (hw:mem_page_size)")
    if properties.VIF_MODEL.get_value(spec) != "virtio":
        raise GuestAborted(reason=f"port {vif.id} uses vhost-user, which needs hw_vif_model virtio")
    path, mode = bindings.get_socket(vif)
    interface = ET.Element("interface", type="vhostuser")
    add(interface, "source", type="unix", path=path, mode=mode)
    add(interface, "target", dev=bindings.get_vhost_user_name(vif.id))
    put(interface, "driver/@tx_queue_size", host.settings.tx_queue_size)  # QEMU applies it to no other back end
    return interface
