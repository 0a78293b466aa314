"""Repairs a server's info cache from its ports in Neutron, in Nova's form and in memory."""

from __future__ import annotations

from kilonova.bus.adoption import UNBOUND
from kilonova.compute.servers.network import port_binding
from kilonova.core import json
from kilonova.takeover.formats import interfaces
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.importing import repairs
from kilonova.takeover.importing.repairs import ServerRepairs
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import CONVERSION_ERRORS
from kilonova.takeover.rows import Row


def repair(server: NovaServer, ports: list[Row], neutron: NeutronCache, notes: ServerRepairs) -> NovaServer:
    """Return a server with an interface for each of its ports. Raises the errors of Neutron's client."""
    known = len(notes.found)
    waiting, vifs = {port["id"]: port for port in ports}, []
    for cached in _load(server, notes):
        if (port := waiting.pop(cached["id"], None)) is None:
            notes.add(repairs.PORT_REMOVED, f"port {cached['id']}")
        elif _is_outdated(cached, port):
            notes.add(repairs.PORT_REFRESHED, f"port {port['id']}")
            vifs.append(_build(port, cached, neutron))
        else:
            vifs.append(cached)
    order = {row["uuid"]: row["id"] for row in server.rows["virtual_interfaces"]}
    added = [port for port in waiting.values() if port["device_owner"].startswith("compute:")]
    for port in sorted(added, key=lambda port: (port.get("created_at") or "", port["id"])):
        notes.add(repairs.PORT_ADDED, f"port {port['id']}")
        vifs.append(_build(port, {"preserve_on_delete": True}, neutron))  # it may be the user's own
    if added and all(vif["id"] in order for vif in vifs):  # the guest's names of interfaces follow this order
        vifs.sort(key=lambda vif: order[vif["id"]])
    if len(notes.found) == known:
        return server
    return server.with_rows(instance_info_caches=[{"network_info": json.dump_str(vifs)}])


def _load(server: NovaServer, notes: ServerRepairs) -> list[Row]:
    try:
        vifs = json.loads(server.get_one("instance_info_caches").get("network_info") or "[]") or []
        return [vif | {"id": str(vif["id"])} for vif in vifs]
    except CONVERSION_ERRORS:
        notes.add(repairs.PORT_REMOVED, "its info cache cannot be read")
        return []


def _is_outdated(cached: Row, port: Row) -> bool:
    try:
        addresses = {row["address"] for row in interfaces.list_addresses(cached)}
        differs = (cached["network"]["id"], cached["address"], addresses) != (
            port["network_id"],
            port["mac_address"],
            {row["ip_address"] for row in port["fixed_ips"]},
        )
    except CONVERSION_ERRORS:
        return True
    bound = port.get("binding:vif_type")
    return differs or (bound not in UNBOUND and bound != cached.get("type"))


def _build(port: Row, cached: Row, neutron: NeutronCache) -> Row:
    network = port_binding.to_vif_network({"id": port["network_id"]} | neutron.get_network(port["network_id"]))
    vif = port_binding.to_vif(port, {"network": network, "port": cached.get("preserve_on_delete")})
    if vif["vif_type"] in UNBOUND and cached.get("type") not in UNBOUND:  # the guest is plugged as the cache says
        vif |= {"vif_type": cached["type"], "details": cached.get("details") or {}}
    return interfaces.to_nova(vif | {"floating_ips": neutron.list_floating_ips(port["id"])}, neutron, "")
