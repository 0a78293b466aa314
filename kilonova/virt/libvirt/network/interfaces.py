"""Plugs guests' ports into the host's network, as taps on the bridge that the port binding names.

A tap's alias holds its host and server, so it can be found even if the domain is gone. SR-IOV and vhost-user ports have
no tap. A host with os-vif leaves Open vSwitch to `os_vif_ports`; any other host runs `ovs-vsctl`.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Collection
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.domain_xml.elements import put
from kilonova.virt.libvirt.domain_xml.interface import count_queues
from kilonova.virt.libvirt.errors import is_connection_lost
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.network import bandwidth, bindings, os_vif_ports, sr_iov
from kilonova.virt.libvirt.network.bandwidth import OVS_VSCTL
from kilonova.virt.libvirt.network.os_vif_ports import PluggedPort

LOG = logging.getLogger(__name__)
_BRIDGE_SECONDS: Final = 30.0  # how long to wait for the network service to create a bridge


def plug(host: Hypervisor, spec: GuestSpec, vif: Vif) -> None:
    """Create the port's tap, if it has one, and connect the port to its bridge. Idempotent. Raises GuestFailed."""
    check_binding(host, vif)
    if _is_set_aside(host, host.get_tap_name(vif.id)):
        raise GuestFailed(reason=f"another guest of the host still uses port {vif.id}")
    sr_iov.plug(host, vif)
    tap, multi_queue = host.get_tap_name(vif.id), count_queues(host, spec) > 1
    port = PluggedPort.from_vif(host, spec.uuid, vif) if bindings.joins_open_vswitch(vif) else None
    link = _list_links(host).get(tap)
    replugged = host.os_vif is not None and os_vif_ports.read_record(host, tap) != port and not _has_carrier(link)
    # libvirt deletes the taps of Nova's guests when they stop. A userspace datapath would not open the new tap.
    lost_tap = link is None and port is not None and bindings.has_tap(vif) and not port.hybrid
    of_libvirt = bindings.find_bridge_for_libvirt(host, vif) is not None and not _has_carrier(link)
    if replugged or lost_tap or (link is not None and (of_libvirt or _is_multi_queue(link) != multi_queue)):
        _delete(host, tap, vif.vif_type if port is None else "ovs")
        link = None
    if port is not None and host.os_vif is not None:
        os_vif_ports.write_record(host, port)
    has_tap, bridge = bindings.has_tap(vif) and not of_libvirt, bindings.find_linux_bridge(vif)
    if has_tap:
        if link is None:
            owner = () if host.tap_owner is None else ("user", str(host.tap_owner))
            host.run(["ip", "tuntap", "add", tap, "mode", "tap", *owner, *(["multi_queue"] if multi_queue else [])])
        mtu = ("mtu", str(vif.network.mtu)) if vif.network.mtu else ()
        host.run(["ip", "link", "set", tap, "alias", _format_alias(host, spec.uuid, vif), *mtu])
    if port is not None:
        (_join_with_ovs_vsctl if host.os_vif is None else _join_with_os_vif)(host, port)
        bandwidth.release(host, spec, vif)
        if host.os_vif is None:
            bandwidth.protect_inbound_limit(host, spec, tap)
    elif bridge and not domains.wait_until(lambda: bridge in _list_links(host), _BRIDGE_SECONDS):
        raise GuestFailed(reason=f"the network service has not made the bridge for port {vif.id}")
    if has_tap and bridge:
        host.run(["ip", "link", "set", tap, "master", bridge])
    if has_tap:
        host.run(["ip", "link", "set", tap, "up"])


def adopt(host: Hypervisor, server: str, vif: Vif) -> None:
    """Record a port that nova-compute has plugged, so that it is unplugged like any other."""
    if host.os_vif is not None and bindings.joins_open_vswitch(vif):
        os_vif_ports.write_record(host, PluggedPort.from_vif(host, server, vif))
    if bindings.has_tap(vif) and (tap := host.get_tap_name(vif.id)) in _list_links(host):
        host.run(["ip", "link", "set", tap, "alias", _format_alias(host, server, vif)])


def delete_bridged_taps(host: Hypervisor, vifs: Collection[Vif]) -> None:
    """Delete those taps of an inactive guest that Nova lets libvirt create. The bridges stay."""
    taps = {host.get_tap_name(vif.id) for vif in vifs if bindings.find_bridge_for_libvirt(host, vif, for_nova=True)}
    for tap, link in _list_links(host).items() if taps else ():
        if tap in taps and not _has_carrier(link):
            host.run(["ip", "link", "delete", tap])


def restore_taps(host: Hypervisor, spec: GuestSpec) -> None:
    """Create the taps that libvirt has deleted, and with which a suspended guest resumes. Nova plugs none for that."""
    for vif in spec.vifs:
        is_needed = bindings.has_tap(vif) and not bindings.find_bridge_for_libvirt(host, vif, for_nova=True)
        if is_needed and host.get_tap_name(vif.id) not in _list_links(host):
            plug(host, spec, vif)


def unplug_guest(host: Hypervisor, server: str, known: Collection[Vif], keep: Collection[Vif] = ()) -> None:
    """Disconnect a guest's ports and delete their taps, except for the ports in `keep`.

    known: the guest's ports according to its domain metadata. A port that now belongs to another guest stays.
    """
    sr_iov.unplug(host, known, keep)
    taps = {host.get_tap_name(vif.id): (server, str(vif.vif_type)) for vif in known if bindings.has_tap(vif)}
    taps |= {tap: (port.server, "ovs") for tap, port in os_vif_ports.list_records(host).items()} | list_taps(host)
    retained = {host.get_tap_name(vif.id) for vif in keep}
    for tap, (owner, vif_type) in taps.items():
        if owner == server and tap not in retained and not _is_set_aside(host, tap):
            _delete(host, tap, vif_type)


def set_links_down(domain: Domain) -> None:
    """Disconnect a running guest's interfaces until its next start, except those for which libvirt cannot do so."""
    for interface in domains.read_xml(domain).iterfind("devices/interface") if domain.isActive() else ():
        put(interface, "link/@state", "down")
        try:
            domain.updateDeviceFlags(ET.tostring(interface, encoding="unicode"), libvirt.VIR_DOMAIN_AFFECT_LIVE)
        except libvirt.libvirtError as error:
            if is_connection_lost(error):
                raise
            LOG.info("A link of server %s was not set down: %s", domain.UUIDString(), error)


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
    return {name for name, link in _list_links(host).items() if _has_carrier(link)}


def find_element(domain: ET.Element, vif: Vif) -> ET.Element | None:
    """Find a port's device element in a domain's XML.

    It is not matched by MAC address, which is unique only within a network.
    """
    if bindings.is_pci_function(vif):
        return sr_iov.find(domain, vif)
    for interface in domain.iterfind("devices/interface"):
        if any(target.get("dev", "").endswith(vif.id[:11]) for target in interface.iterfind("target")):
            return interface
    return None


def _is_set_aside(host: Hypervisor, tap: str) -> bool:
    return any(tap in guest.taps for guest in host.set_aside.values()) and tap in list_links_with_carrier(host)


def _get_alias_prefix(host: Hypervisor) -> str:
    return f"kilonova {host.name} "


def _format_alias(host: Hypervisor, server: str, vif: Vif) -> str:
    return f"{_get_alias_prefix(host)}{server} {vif.vif_type}"


def _list_links(host: Hypervisor) -> dict[str, Any]:
    return {link["ifname"]: link for link in json.loads(host.run(["ip", "-json", "-details", "link", "show"]))}


def _has_carrier(link: dict[str, Any] | None) -> bool:
    return link is not None and "LOWER_UP" in link.get("flags", ())


def _is_multi_queue(link: dict[str, Any]) -> bool:
    return bool(link.get("linkinfo", {}).get("info_data", {}).get("multi_queue"))


def check_binding(host: Hypervisor, vif: Vif) -> None:
    """Raise GuestFailed unless the host can plug a port."""
    if not (bindings.has_tap(vif) or bindings.is_vhost_user(vif) or bindings.is_pci_function(vif)):
        raise GuestFailed(reason=f"port {vif.id} has the binding type {vif.vif_type}, which this host cannot plug")
    plain = bindings.has_tap(vif) and not bindings.is_hybrid(vif)
    if host.os_vif is None and bindings.joins_open_vswitch(vif) and not plain:
        raise GuestFailed(reason=f"port {vif.id} needs os-vif, and the host's Kilonova lacks the extra ports")


def _delete(host: Hypervisor, tap: str, vif_type: str | None) -> None:
    """Open vSwitch's database keeps a port also over a reboot of the host, when its tap is gone."""
    if host.os_vif is not None and (vif_type == "ovs" or os_vif_ports.read_record(host, tap)):
        os_vif_ports.unplug(host, tap)
    elif (
        vif_type == "ovs" and host.run([*OVS_VSCTL, "--bare", "--columns=name", "find", "Port", f"name={tap}"]).strip()
    ):
        bridge = host.run([*OVS_VSCTL, "port-to-br", tap]).strip()
        removal = ("del-br", bridge) if bridge.startswith(bindings.TRUNK_BRIDGE_PREFIX) else ("del-port", tap)
        host.run([*OVS_VSCTL, "--if-exists", *removal])
    if tap in _list_links(host):
        host.run(["ip", "link", "delete", tap])
    if host.os_vif is not None:
        os_vif_ports.delete_record(host, tap)


def _join_with_os_vif(host: Hypervisor, port: PluggedPort) -> None:
    bridge, inner, outer = map(port.get_link_name, ("qbr", "qvb", "qvo"))
    veth = _list_links(host).get(inner) if port.hybrid else None
    if veth is not None and (veth.get("master") != bridge or not os_vif_ports.find_bridge(host, outer)):
        host.run(["ip", "link", "delete", inner])  # os-vif takes the veth pair of a killed agent for a plugged port
    os_vif_ports.plug(host, port)


def _join_with_ovs_vsctl(host: Hypervisor, port: PluggedPort) -> None:
    """Add the tap to its bridge, with the external ids by which Neutron and OVN identify it."""
    tap, commands = host.get_tap_name(port.id), []
    external_ids = {"iface-id": port.id, "iface-status": "active", "attached-mac": port.mac, "vm-uuid": port.server}
    if port.bridge.startswith(bindings.TRUNK_BRIDGE_PREFIX):
        external_ids["bridge_name"] = port.bridge
        datapath = f"datapath_type={port.datapath_type or 'system'}"
        commands = ["--may-exist", "add-br", port.bridge, "--", "set", "Bridge", port.bridge, datapath, "--"]
    columns = [f"external-ids:{key}={json.dumps(value)}" for key, value in external_ids.items()]
    columns += [f"mtu_request={port.mtu}"] if port.mtu else []
    host.run(
        [
            *OVS_VSCTL,
            "--",
            *commands,
            "--may-exist",
            "add-port",
            port.bridge,
            tap,
            "--",
            "set",
            "Interface",
            tap,
            *columns,
        ]
    )
