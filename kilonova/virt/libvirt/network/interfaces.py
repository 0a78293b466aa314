"""Plugs guests' ports into the host's network, as taps on the bridge that the port binding names.

A tap's alias holds its host and server, so it can be found even if the domain is gone. An SR-IOV port has no tap:
libvirt passes its PCI function through to the guest.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.domain_xml import domain
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import sr_iov

_BRIDGE_SECONDS: Final = 30.0  # how long to wait for the network service to create a bridge
_OVS: Final = ("ovs-vsctl", "--timeout=60")
_INTEGRATION_BRIDGE: Final = "br-int"


def plug(host: Hypervisor, spec: GuestSpec, vif: Vif) -> None:
    """Create the port's tap and add it to its bridge. Idempotent. Raises GuestFailed."""
    if vif.vif_type in sr_iov.VIF_TYPES:
        return
    if vif.vif_type not in _JOINS:
        raise GuestFailed(reason=f"port {vif.id} has the binding type {vif.vif_type}, which this host cannot plug")
    tap, multi_queue = host.get_tap_name(vif.id), domain.count_queues(host, spec) > 1
    link = _list_links(host).get(tap)
    if link is None or link.get("linkinfo", {}).get("info_data", {}).get("multi_queue", False) != multi_queue:
        if link is not None:
            _delete(host, tap, vif.vif_type)
        owner = () if host.tap_owner is None else ("user", str(host.tap_owner))
        host.run(["ip", "tuntap", "add", tap, "mode", "tap", *owner, *(["multi_queue"] if multi_queue else [])])
    mtu = ("mtu", str(vif.network.mtu)) if vif.network.mtu else ()
    host.run(["ip", "link", "set", tap, "alias", f"{_get_alias_prefix(host)}{spec.uuid} {vif.vif_type}", *mtu])
    _JOINS[vif.vif_type](host, spec, vif)
    host.run(["ip", "link", "set", tap, "up"])


def unplug(host: Hypervisor, vif: Vif) -> None:
    """Delete the port's tap if it exists."""
    if vif.vif_type in _JOINS:
        _delete(host, host.get_tap_name(vif.id), vif.vif_type)


def unplug_guest(host: Hypervisor, server: str, known: Collection[Vif], keep: Collection[Vif] = ()) -> None:
    """Delete a guest's tap devices, except those of the ports in `keep`.

    known: the guest's ports according to its domain metadata. A tap device that now belongs to another guest is not
    deleted.
    """
    taps = {
        host.get_tap_name(vif.id): (server, str(vif.vif_type)) for vif in known if vif.vif_type in _JOINS
    } | list_taps(host)
    retained = {host.get_tap_name(vif.id) for vif in keep}
    for tap, (owner, vif_type) in taps.items():
        if owner == server and tap not in retained:
            _delete(host, tap, vif_type)


def list_taps(host: Hypervisor) -> dict[str, tuple[str, str]]:
    """Return (server id, VIF type) for each tap of the host, by tap name."""
    taps = {}
    for name, link in _list_links(host).items():
        if (alias := link.get("ifalias", "")).startswith(_get_alias_prefix(host)):
            server, _, vif_type = alias.removeprefix(_get_alias_prefix(host)).partition(" ")
            taps[name] = server, vif_type
    return taps


def list_links_with_carrier(host: Hypervisor) -> set[str]:
    """Return the names of the links that have a carrier. A tap has one while a process has it open."""
    return {name for name, link in _list_links(host).items() if "LOWER_UP" in link.get("flags", ())}


def find_element(domain: ET.Element, vif: Vif) -> ET.Element | None:
    """Find a port's device element in a domain's XML.

    It is not matched by MAC address, which is unique only within a network.
    """
    if vif.vif_type in sr_iov.VIF_TYPES:
        return sr_iov.find(domain, vif)
    for interface in domain.iterfind("devices/interface"):
        if any(target.get("dev", "").endswith(vif.id[:11]) for target in interface.iterfind("target")):
            return interface
    return None


def _get_alias_prefix(host: Hypervisor) -> str:
    return f"kilonova {host.name} "


def _list_links(host: Hypervisor) -> dict[str, Any]:
    return {link["ifname"]: link for link in json.loads(host.run(["ip", "-json", "-details", "link", "show"]))}


def _delete(host: Hypervisor, tap: str, vif_type: str | None) -> None:
    if vif_type == "ovs":  # its database keeps the port also over a reboot of the host
        host.run([*_OVS, "--if-exists", "del-port", tap])
    if tap in _list_links(host):
        host.run(["ip", "link", "delete", tap])


def _join_linux_bridge(host: Hypervisor, _spec: GuestSpec, vif: Vif) -> None:
    bridge = vif.details.get("bridge_name") or f"brq{vif.network.id[:11]}"
    if not domains.wait_until(lambda: bridge in _list_links(host), _BRIDGE_SECONDS):
        raise GuestFailed(reason=f"the network service has not made the bridge for port {vif.id}")
    host.run(["ip", "link", "set", host.get_tap_name(vif.id), "master", bridge])


def _join_open_vswitch(host: Hypervisor, spec: GuestSpec, vif: Vif) -> None:
    """Add the tap to an Open vSwitch bridge, with the external ids by which Neutron and OVN identify it."""
    if vif.details.get("ovs_hybrid_plug"):  # without that bridge, no security group would apply
        raise GuestFailed(reason="Neutron's iptables_hybrid firewall is not supported; use its openvswitch firewall")
    tap, bridge = host.get_tap_name(vif.id), vif.details.get("bridge_name") or _INTEGRATION_BRIDGE
    external_ids = {"iface-id": vif.id, "iface-status": "active", "attached-mac": vif.mac, "vm-uuid": spec.uuid}
    columns = [f"external-ids:{key}={json.dumps(value)}" for key, value in external_ids.items()]
    columns += [f"mtu_request={vif.network.mtu}"] if vif.network.mtu else []
    if bridge.startswith("tbr-"):  # the bridge of a trunk is created here, and deleted by Neutron
        datapath = f"datapath_type={vif.details.get('datapath_type') or 'system'}"
        host.run([*_OVS, "--may-exist", "add-br", bridge, "--", "set", "Bridge", bridge, datapath])
    host.run([*_OVS, "--may-exist", "add-port", bridge, tap, "--", "set", "Interface", tap, *columns])


_JOINS: Final[Mapping[str | None, Callable[[Hypervisor, GuestSpec, Vif], None]]] = {
    "bridge": _join_linux_bridge,
    "ovs": _join_open_vswitch,
    "tap": lambda _host, _spec, _vif: None,  # the network service routes it
}
"""The function that connects a tap to its network, by the port's `binding:vif_type`."""
