"""Converts a server's network interfaces between Nova's info cache and Kilonova's vifs.

Nova caches the settings of a subnet without its id, and Kilonova only the id. Neutron supplies the rest.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import Any, Final

import msgspec

from kilonova.clients.network import Network
from kilonova.compute.servers.network.port_binding import MIGRATING_TO, Vif
from kilonova.core.pci.ports import DEVICE_PROFILE_KEY
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.port_resources import get_allocated
from kilonova.takeover.rows import Row, group_by

_DEVICE_KEYS: Final = (
    "capabilities", "card_serial_number", "device_mac_address", "pci_slot", "pci_vendor_info", "pf_mac_address",
    "physical_network", "vf_num",
)  # fmt: skip
_PORT_FIELDS: Final = (
    "id", "device_id", "device_owner", "network_id", "mac_address", "fixed_ips", "status", "admin_state_up",
    "created_at", "binding:vif_type", "binding:vif_details", "binding:vnic_type", "binding:profile",
)  # fmt: skip
_TUNNELS: Final = ("vxlan", "gre", "geneve")
_MAX_LINK_NAME: Final = 14


class NeutronCache:
    """The networks and subnets that servers use, each read once. Methods raise the errors of the client.

    client: None if Neutron is not to be contacted. Nothing is found then.
    """

    def __init__(self, client: Network | None) -> None:
        self._client = client
        self._subnets: dict[str, list[Row]] = {}
        self._networks: dict[str, Row] = {}

    def load_subnets(self, networks: set[str]) -> None:
        """Read the subnets of many networks together."""
        if missing := sorted(networks - self._subnets.keys()):
            found = self._client.list_subnets(network_id=missing) if self._client else []
            self._subnets |= {network: [] for network in missing}
            for subnet in found:
                self._subnets[subnet["network_id"]].append(subnet)

    def find_subnet(self, network: str, address: str) -> Row | None:
        """Return the subnet of a network that contains an address."""
        self.load_subnets({network})
        wanted = ip_address(address)
        return next((row for row in self._subnets[network] if wanted in ip_network(row["cidr"], strict=False)), None)

    def get_network(self, network: str) -> Row:
        """Return a network, or an empty dictionary if it no longer exists."""
        if network not in self._networks:
            self._networks[network] = next(iter(self._client.list_networks(ids=[network]) if self._client else ()), {})
        return self._networks[network]

    def list_ports(self, servers: list[str]) -> dict[str, list[Row]] | None:
        """Return the ports of servers, by server; None if Neutron is not to be contacted."""
        if self._client is None:
            return None
        return group_by(self._client.list_ports(device_id=servers, fields=_PORT_FIELDS) if servers else (), "device_id")

    def list_floating_ips(self, port: str) -> list[Row]:
        """Return the floating IPs of a port, as its vif has them."""
        rows = self._client.list_floatingips([port]) if self._client else []
        return [{"address": row["floating_ip_address"], "fixed_address": row["fixed_ip_address"]} for row in rows]

    def get_resource_request(self, port: str) -> Row | None:
        """Return the resources that a port needs of its host, such as bandwidth."""
        ports = self._client.list_ports(id=[port]) if self._client else []
        return ports[0].get("resource_request") if ports else None


def list_addresses(cached: Row) -> list[Row]:
    """Return the fixed addresses of a VIF of Nova's info cache."""
    return [row for subnet in cached["network"].get("subnets") or () for row in subnet.get("ips") or ()]


def _get_version(row: Row) -> int:
    return ip_address(row["address"]).version


def from_nova(cached: Row, tags: Mapping[str, str], requests: Sequence[PciRequest], neutron: NeutronCache) -> Vif:
    """Convert a VIF of Nova's info cache. tags: by port id. requests: all PCI requests of the server."""
    port, network = cached["id"], cached["network"]
    addresses = list_addresses(cached)
    profile = {key: value for key, value in (cached.get("profile") or {}).items() if key != MIGRATING_TO}
    vif = {
        "id": port,
        "network": {
            "id": network["id"],
            "label": network.get("label") or "",
            "mtu": (network.get("meta") or {}).get("mtu"),
        },
        "mac": cached["address"],
        "fixed_ips": [
            {
                "address": row["address"],
                "subnet_id": (neutron.find_subnet(network["id"], row["address"]) or {}).get("id", ""),
                "version": _get_version(row),
            }
            for row in addresses
        ],
        "floating_ips": [
            {"address": floating["address"], "version": _get_version(floating), "fixed_address": row["address"]}
            for row in addresses
            for floating in row.get("floating_ips") or ()
        ],
        "vnic_type": cached.get("vnic_type") or "normal",
        "vif_type": cached.get("type") or "unbound",
        "details": cached.get("details") or {},
        "profile": profile,
        "tag": tags.get(port),
        "ours": not cached.get("preserve_on_delete"),
        "active": bool(cached.get("active")),
        "resources": {},
    }
    if allocation := profile.get("allocation"):
        entry = {"port": port, "allocation": allocation, "resource_request": neutron.get_resource_request(port)}
        vif["resources"] = get_allocated(entry)
    if request := next((request for request in requests if request.requester == port), None):
        vif["pci_request"] = msgspec.to_builtins(request)
        profile[DEVICE_PROFILE_KEY] = sorted(profile.keys() & set(_DEVICE_KEYS))
    return vif


def to_nova(vif: Vif, neutron: NeutronCache, default_bridge: str) -> Row:
    """Return a VIF for Nova's info cache. default_bridge: `[neutron] ovs_bridge`."""
    network, details = neutron.get_network(vif["network"]["id"]), vif["details"]
    segments = network.get("segments") or [network]
    on_switch = vif["vif_type"] == "ovs" or bool(details.get("vhostuser_ovs_plug"))
    facts = {
        "injected": False,
        "tenant_id": network.get("project_id"),
        "mtu": vif["network"].get("mtu"),
        "physical_network": next(filter(None, (row.get("provider:physical_network") for row in segments)), None),
        "tunneled": network.get("provider:network_type") in _TUNNELS,
    }
    return {
        "id": vif["id"],
        "address": vif["mac"],
        "network": {
            "id": vif["network"]["id"],
            "label": vif["network"]["label"],
            "bridge": details.get("bridge_name", default_bridge)[:_MAX_LINK_NAME] if on_switch else None,
            "subnets": _list_subnets(vif, neutron),
            "meta": facts,
        },
        "type": vif["vif_type"],
        "details": details,
        "devname": f"tap{vif['id']}"[:_MAX_LINK_NAME],
        "ovs_interfaceid": vif["id"] if on_switch else None,
        "active": vif["active"],
        "vnic_type": vif["vnic_type"],
        "profile": {key: value for key, value in vif["profile"].items() if key != DEVICE_PROFILE_KEY},
        "preserve_on_delete": not vif["ours"],
        "delegate_create": True,
        "qbh_params": None,
        "qbg_params": None,
        "meta": {},
    }


def _list_subnets(vif: Vif, neutron: NeutronCache) -> list[Row]:
    subnets: dict[str, Row] = {}
    for fixed in vif["fixed_ips"]:
        address = fixed["address"]
        subnet = neutron.find_subnet(vif["network"]["id"], address) or {"cidr": str(ip_network(address))}
        floating = [row for row in vif["floating_ips"] if row.get("fixed_address", address) == address]
        entry = _to_address(address, "fixed") | {
            "floating_ips": [_to_address(row["address"], "floating") for row in floating]
        }
        subnets.setdefault(subnet["cidr"], _to_subnet(subnet))["ips"].append(entry)
    return list(subnets.values())


def _to_subnet(subnet: Row) -> Row:
    mode = {"ipv6_address_mode": subnet["ipv6_address_mode"]} if subnet.get("ipv6_address_mode") else {}
    return {
        "cidr": subnet["cidr"],
        "version": ip_network(subnet["cidr"], strict=False).version,
        "gateway": _to_address(subnet.get("gateway_ip"), "gateway"),
        "dns": [_to_address(address, "dns") for address in subnet.get("dns_nameservers") or ()],
        "routes": [
            {
                "cidr": row["destination"],
                "gateway": _to_address(row["nexthop"], "gateway"),
                "interface": None,
                "meta": {},
            }
            for row in subnet.get("host_routes") or ()
        ],
        "ips": [],
        "meta": {"enable_dhcp": bool(subnet.get("enable_dhcp"))} | mode,
    }


def _to_address(address: str | None, kind: str) -> dict[str, Any]:
    return {"address": address, "type": kind, "version": address and ip_address(address).version, "meta": {}}
