"""Copies networks, subnets, routers and security groups."""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from kilonova.operate.cloud_export.source import Entry, Source, get_changed, prune, sort_by_name

_HIDDEN_RANGES: Final = ipaddress.ip_network("198.18.0.0/15")
"""Reserved for tests. An external network whose subnets a member cannot see gets a part."""
_NETWORK: Final = {
    "shared": False,
    "mtu": 0,
    "port_security_enabled": True,
    "admin_state_up": True,
    "vlan_transparent": False,
    "dns_domain": "",
    "tags": [],
}
_SUBNET: Final[Entry] = {
    "gateway_ip": None,
    "enable_dhcp": None,
    "dns_nameservers": [],
    "allocation_pools": None,
    "host_routes": [],
    "ipv6_address_mode": None,
    "ipv6_ra_mode": None,
    "service_types": [],
    "dns_publish_fixed_ip": False,
    "tags": [],
}
"""The attributes that are copied as they are, with the values that need not be written."""
_RULE: Final = ("direction", "ethertype", "protocol", "port_range_min", "port_range_max", "remote_ip_prefix")
_DERIVED_IN_RULE: Final = ("security_group_id", "normalized_cidr", "belongs_to_default_sg", "standard_attr_id")


def _get_project(source: Source, resource: Entry, *, is_admins_by_default: bool = False) -> Entry:
    """Return the key `project`. What belongs to other projects goes to admin, so that a member cannot change it."""
    if source.owns(resource) == is_admins_by_default:
        return {"project": source.project_name if is_admins_by_default else "admin"}
    return {}


def list_networks(source: Source) -> list[Entry]:
    """Return the external, the shared and the project's own networks, with their subnets."""
    subnets = defaultdict(list)
    for subnet in source.list_all("network", "/subnets", "subnets"):
        subnets[subnet["network_id"]].append(subnet)
    hidden, entries = _HIDDEN_RANGES.subnets(new_prefix=22), []
    for one in sorted(source.list_all("network", "/networks", "networks"), key=lambda network: network["id"]):
        if not ((external := bool(one.get("router:external"))) or one.get("shared") or source.owns(one)):
            source.omit("", "network", one)
            continue
        entry = source.identify("network", one) | _get_project(source, one, is_admins_by_default=external)
        entry |= {"external": True, **get_changed(one, is_default=None)} if external else {}
        places = {key: place for place, key in enumerate(one.get("subnets", ()))}
        ordered = sorted(subnets[one["id"]], key=lambda subnet: (places.get(subnet["id"], len(places)), subnet["cidr"]))
        ranges = [_describe_subnet(source, subnet) for subnet in ordered]
        if len(ranges) < len(one.get("subnets", ())):
            source.omit("the hidden subnets", "network", one)
            ranges = ranges or ([{"cidr": str(next(hidden))}] if external else [])
        entries.append(entry | get_changed(one, **_NETWORK) | prune({"subnets": ranges}))
        handled = (*_NETWORK, "router:external", "subnets", "is_default" if external else "")
        source.omit_others("network", one, handled)
    return sort_by_name(entries)


def _describe_subnet(source: Source, subnet: Entry) -> Entry:
    source.omit_others("subnet", subnet, (*_SUBNET, "cidr", "ip_version", "network_id", "router:external"))
    entry = {"cidr": subnet["cidr"]} | source.identify("subnet", subnet) | get_changed(subnet, **_SUBNET)
    return entry | ({} if subnet.get("gateway_ip") else {"no_gateway": True})


def list_routers(source: Source, networks: list[Entry]) -> list[Entry]:
    """Return the project's routers, as far as they connect the copied networks."""
    by_id = {network.get("id"): network for network in networks}
    subnets = {subnet.get("id"): subnet for network in networks for subnet in network.get("subnets", ())}
    entries = []
    for one in source.list_all("network", "/routers", "routers", project_id=source.project_id):
        entry = source.identify("router", one) | get_changed(one, admin_state_up=True, tags=[])
        gateway = one.get("external_gateway_info") or {}
        reached = list(_list_connected(source, one, subnets))
        entry |= prune({"subnets": sorted(subnet["id"] for subnet in reached)})
        if gateway and (external := by_id.get(gateway["network_id"], {})).get("external"):
            entry |= {"gateway": gateway["network_id"]} | get_changed(gateway, enable_snat=True)
            addressed = {fixed["subnet_id"] for fixed in gateway.get("external_fixed_ips") or ()}
            reached += [subnet for subnet in external.get("subnets", ()) if subnet.get("id") in addressed]
            for name in sorted(prune(gateway).keys() - {"network_id", "enable_snat"}):
                source.omit(name, "router", one)
        elif gateway:
            source.omit("the gateway", "router", one)
        ranges = [ipaddress.ip_network(subnet["cidr"]) for subnet in reached]
        routes = one.get("routes") or []
        usable = [route for route in routes if any(ipaddress.ip_address(route["nexthop"]) in cidr for cidr in ranges)]
        if usable != routes:
            source.omit("some routes", "router", one)
        entries.append(entry | prune({"routes": usable}))
        repeated = ("enable_snat", "external_gateways" if len(one.get("external_gateways") or ()) == 1 else "")
        source.omit_others("router", one, ("admin_state_up", "tags", "external_gateway_info", "routes", *repeated))
    return sort_by_name(entries)


def _list_connected(source: Source, router: Entry, subnets: dict[str | None, Entry]) -> Iterator[Entry]:
    """Yield the copied subnets whose gateway address a router has."""
    for port in source.list_all("network", "/ports", "ports", device_id=router["id"]):
        for fixed in port["fixed_ips"] if "interface" in port["device_owner"] else ():
            if (subnet := subnets.get(fixed["subnet_id"])) and subnet.get("gateway_ip") == fixed["ip_address"]:
                yield subnet
            else:
                source.omit(f"the interface {fixed['ip_address']}", "router", router)


def list_security_groups(source: Source) -> list[Entry]:
    """Return the project's own security groups and those that are shared with it, with their rules."""
    groups = []
    for one in source.list_all("network", "/security-groups", "security_groups"):
        if source.owns(one) or (one.get("shared") and one["name"] != "default"):
            groups.append(one)
        elif one["name"] != "default":
            source.omit("", "security group", one)
    ids, entries = {one["id"] for one in groups}, []
    for one in groups:
        entry = source.identify("security group", one) | _get_project(source, one)
        entry |= get_changed(one, shared=False, stateful=True, tags=[])
        rules = sorted(_list_rules(source, one, ids), key=str)
        entries.append(entry | {"default_rules": False} | prune({"rules": rules}))
        is_standard = (one["name"], one.get("description")) == ("default", "Default security group")
        handled = ("shared", "stateful", "tags", "security_group_rules", "description" if is_standard else "")
        source.omit_others("security group", one, handled)
    return sort_by_name(entries)


def _list_rules(source: Source, group: Entry, copied: set[str]) -> Iterator[Entry]:
    for rule in group["security_group_rules"]:
        remote = rule.get("remote_group_id")
        if rule.get("remote_address_group_id") or (remote and remote not in copied):
            source.omit("the rules for address groups or for other projects' groups", "security group", group)
            continue
        named = rule | {"name": group["name"]}
        source.omit_others("rules of the security group", named, (*_RULE, *_DERIVED_IN_RULE, "remote_group_id"))
        yield get_changed(rule, **dict.fromkeys(_RULE)) | prune({"remote_group": remote})
