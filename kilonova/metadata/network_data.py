"""Builds the metadata file `network_data.json`: a server's links, networks and services, in OpenStack's schema.

This module makes no calls: its arguments are the server's VIFs and their subnets.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_network
from typing import Any

Doc = dict[str, Any]

_LINK_TYPES = frozenset(("bridge", "dvs", "hw_veb", "hyperv", "ovs", "tap", "vhostuser", "vif"))


def build_network_data(vifs: Sequence[Doc], subnets: Mapping[str, Doc]) -> Doc:
    """Build the network_data.json document.

    vifs: from the server's network_info.
    subnets: by id; addresses in a missing (deleted) subnet are skipped.
    """
    if not vifs:
        return {}
    networks: list[Doc] = []
    for vif in vifs:
        dynamic: set[str] = set()
        for fixed in sorted(vif["fixed_ips"], key=lambda row: ":" in row["address"]):  # IPv4 first
            subnet = subnets.get(fixed["subnet_id"])
            if subnet is None or subnet["id"] in dynamic:
                continue
            mode = _get_address_mode(subnet)
            if mode:
                dynamic.add(subnet["id"])  # DHCP and SLAAC configure all addresses of the subnet at once
            entry = {"id": f"network{len(networks)}", "link": _get_link_id(vif), "network_id": vif["network"]["id"]}
            entry["type"] = f"ipv{subnet['ip_version']}" + (f"_{mode}" if mode else "")
            networks.append(entry if mode == "dhcp" else entry | _build_ip_config(fixed, subnet))
    return {
        "links": [_build_link(vif) for vif in vifs],
        "networks": networks,
        "services": _list_dns_services(subnets.values()),
    }


def _get_link_id(vif: Doc) -> str:
    return f"tap{vif['id'][:11]}"


def _build_link(vif: Doc) -> Doc:
    kind = vif.get("vif_type")
    return {
        "id": _get_link_id(vif),
        "vif_id": vif["id"],
        "type": kind if kind in _LINK_TYPES else "phy",
        "mtu": vif["network"].get("mtu"),
        "ethernet_mac_address": vif["mac"],
    }


def _get_address_mode(subnet: Doc) -> str:
    """Return a subnet's address configuration mode, such as `dhcp` or `slaac`; empty for static."""
    return str(subnet.get("ipv6_address_mode") or ("dhcp" if subnet.get("enable_dhcp") else ""))


def _build_ip_config(fixed: Doc, subnet: Doc) -> Doc:
    anywhere = "0.0.0.0/0" if subnet["ip_version"] == 4 else "::/0"
    routes = [_build_route(anywhere, subnet["gateway_ip"])] if subnet.get("gateway_ip") else []
    routes += [_build_route(route["destination"], route["nexthop"]) for route in subnet.get("host_routes") or ()]
    return {
        "ip_address": fixed["address"],
        "netmask": str(ip_network(subnet["cidr"]).netmask),
        "routes": routes,
        "services": _list_dns_services([subnet]),
    }


def _build_route(destination: str, gateway: str) -> Doc:
    network = ip_network(destination, strict=False)
    return {"network": str(network.network_address), "netmask": str(network.netmask), "gateway": gateway}


def _list_dns_services(subnets: Any) -> list[Doc]:
    names = dict.fromkeys(address for subnet in subnets for address in subnet.get("dns_nameservers") or ())
    return [{"type": "dns", "address": address} for address in names]
