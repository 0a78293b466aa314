"""Tells from a port's binding how the port is connected on the host."""

from __future__ import annotations

from typing import Final

from kilonova.bus.guest import Vif
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import sr_iov

TRUNK_BRIDGE_PREFIX: Final = "tbr-"


def is_pci_function(vif: Vif) -> bool:
    """Return whether the guest gets a PCI function of the host, whose XML `sr_iov` builds."""
    offloaded = vif.vif_type == "ovs" and vif.vnic_type == "remote-managed"  # the switch is on the network card
    return vif.vif_type in sr_iov.VIF_TYPES or has_representor(vif) or offloaded


def has_representor(vif: Vif) -> bool:
    """Return whether the port is a virtual function whose representor joins Open vSwitch."""
    return vif.vif_type == "ovs" and vif.vnic_type in ("direct", "vdpa") and bool(vif.pci_slot)


def is_vhost_user(vif: Vif) -> bool:
    return vif.vif_type == "vhostuser"


def has_tap(vif: Vif) -> bool:
    return vif.vif_type in ("bridge", "ovs", "tap") and not is_pci_function(vif)


def is_hybrid(vif: Vif) -> bool:
    """Return whether the port's tap needs a Linux bridge of its own, on which Neutron's iptables rules apply."""
    return vif.vif_type == "ovs" and has_tap(vif) and bool(vif.details.get("ovs_hybrid_plug"))


def find_linux_bridge(vif: Vif) -> str | None:
    """Return the Linux bridge that the port's tap joins, if there is one."""
    if is_hybrid(vif):
        return f"qbr{vif.id[:11]}"
    if vif.vif_type == "bridge":
        return str(vif.details.get("bridge_name") or f"brq{vif.network.id[:11]}")
    return None


def find_bridge_for_libvirt(host: Hypervisor, vif: Vif, *, for_nova: bool = False) -> str | None:
    """Return the Linux bridge on which libvirt creates the port's tap for each run of the guest, if it does.

    It does on an adopted host: after the way back, nova-compute could not start a guest whose tap has outlasted it.
    An unprivileged libvirt cannot.

    for_nova: the host goes to Nova, whether or not it was adopted.
    """
    return find_linux_bridge(vif) if host.tap_owner is None and (for_nova or host.adopted) else None


def has_tap_on_open_vswitch(vif: Vif) -> bool:
    """Return whether the port's tap is itself a port of Open vSwitch."""
    return vif.vif_type == "ovs" and has_tap(vif) and not is_hybrid(vif)


def joins_open_vswitch(vif: Vif) -> bool:
    """Return whether the host adds the port to its Open vSwitch."""
    if is_vhost_user(vif):
        return bool(vif.details.get("vhostuser_ovs_plug"))
    return vif.vif_type == "ovs" and (has_tap(vif) or has_representor(vif))


def get_socket(vif: Vif) -> tuple[str, str]:
    """Return the path of a vhost-user port's socket, and whether QEMU is its `server` or `client`.

    Raises GuestFailed if the binding lacks them, or needs an os-vif plug-in of another vendor.
    """
    path, mode = vif.details.get("vhostuser_socket"), vif.details.get("vhostuser_mode", "server")
    if vif.details.get("vhostuser_fp_plug") or vif.details.get("vhostuser_vrouter_plug"):
        raise GuestFailed(reason=f"port {vif.id} needs a virtual switch that this host cannot plug it into")
    if not path or mode not in ("server", "client"):
        raise GuestFailed(reason=f"the binding of port {vif.id} lacks a valid vhost-user socket or mode")
    return str(path), mode


def get_vhost_user_name(port: str) -> str:
    """Return the name of a vhost-user port in Open vSwitch and in the domain's XML."""
    return f"vhu{port[:11]}"
