"""Computation of the data plane's desired topology from the network service's database rows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import fields, replace
from ipaddress import IPv4Address, ip_address, ip_interface, ip_network

from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import addresses, tables
from kilonova.embedded.network.dataplane import device_names
from kilonova.embedded.network.dataplane.external_gateway import HOST
from kilonova.embedded.network.dataplane.model import (
    IPV6_MIN_MTU,
    LOOPBACK,
    Address,
    FloatingIP,
    Group,
    Interface,
    Network,
    Port,
    Prefix,
    Route,
    Router,
    RouterInterface,
    Rule,
    Subnet,
    Topology,
)
from kilonova.embedded.network.device_owners import ROUTER_GATEWAY, ROUTER_INTERFACE, belongs_to_server
from kilonova.embedded.network.ports import get_bridge_name, is_plugged
from kilonova.embedded.network.security_group_rules import get_protocol_number
from kilonova.sql.engine import Database


@dataclass(frozen=True)
class Tables:
    """A snapshot of the network service's tables, each with its rows oldest first."""

    networks: list[Row]
    subnets: list[Row]
    ports: list[Row]
    groups: list[Row]
    rules: list[Row]
    address_groups: list[Row]
    routers: list[Row]
    floating_ips: list[Row]


def read(database: Database) -> Tables:
    """Read a consistent snapshot of the network service's tables."""
    with database.write() as c:  # only writers have a transaction
        all_rows = [getattr(tables, table.name).find(c) for table in fields(Tables)]
    return Tables(*(sorted(rows, key=lambda row: (row["created_at"], row["id"])) for rows in all_rows))


def build_topology(rows: Tables) -> Topology:
    """Build the desired networks and routers from a snapshot of the tables."""
    groups = _build_groups(rows)
    subnets, ports = _group_by("network_id", rows.subnets), _group_by("network_id", rows.ports)
    routers = {row["id"]: row for row in rows.routers if row["admin_state_up"]}
    networks = tuple(
        _build_network(row, subnets[row["id"]], ports[row["id"]], groups, routers) for row in rows.networks
    )
    legs = {interface.link: (interface, network) for network in networks for interface in network.legs}
    server_ports = {port.id: port for network in networks for port in network.ports}
    floating: dict[str, list[FloatingIP]] = defaultdict(list)
    for row in rows.floating_ips:
        if row["port_id"]:
            outer, inner = IPv4Address(row["floating_ip_address"]), IPv4Address(row["fixed_ip_address"])
            floating[row["router_id"]].append(FloatingIP(outer, inner, server_ports.get(row["port_id"])))
    owned = _group_by("device_id", rows.ports)
    return Topology(
        networks, tuple(_build_router(row, owned[key], legs, floating[key]) for key, row in routers.items())
    )


def _group_by(column: str, rows: Iterable[Row]) -> dict[str, list[Row]]:
    grouped = defaultdict(list)
    for row in rows:
        grouped[row[column]].append(row)
    return grouped


# -- security groups ---------------------------------------------------------------------------------------------


def _build_groups(rows: Tables) -> dict[str, Group]:
    prefixes_by_group: dict[tuple[str, int], list[Prefix]] = defaultdict(list)
    for port in rows.ports:
        for _, prefix in _list_sources(port):
            for group in port["security_groups"]:
                prefixes_by_group[group, prefix.version].append(prefix)
    for row in rows.address_groups:
        for prefix in map(ip_network, row["addresses"]):
            prefixes_by_group[row["id"], prefix.version] += _add_host(prefix)
    members = {key: tuple(prefixes) for key, prefixes in prefixes_by_group.items()}
    rules = _group_by("security_group_id", rows.rules)
    return {
        row["id"]: Group(row["id"], row["stateful"], tuple(_build_rule(rule, members) for rule in rules[row["id"]]))
        for row in rows.groups
    }


def _build_rule(row: Row, members: dict[tuple[str, int], tuple[Prefix, ...]]) -> Rule:
    """Convert a security group rule's row; `members` has the addresses by (remote group, IP version)."""
    version, remote = int(row["ethertype"][-1]), None
    group = row["remote_group_id"] or row["remote_address_group_id"]
    if group:
        remote = members.get((group, version), ())
    elif row["remote_ip_prefix"]:
        remote = _add_host(ip_network(row["remote_ip_prefix"], strict=False))
    protocol = get_protocol_number(row["protocol"]) or None
    low, high = row["port_range_min"], row["port_range_max"]
    return Rule(row["direction"] == "ingress", version, protocol, low, high, remote, group)


def _add_host(prefix: Prefix) -> tuple[Prefix, ...]:
    """Return a rule's prefix; if it has the loopback address, also the address under which guests see the machine."""
    return (prefix, ip_network(HOST)) if LOOPBACK[1] in prefix else (prefix,)


# -- networks ----------------------------------------------------------------------------------------------------


def _build_network(
    row: Row, subnets: list[Row], ports: list[Row], groups: dict[str, Group], routers: dict[str, Row]
) -> Network:
    subnets = [subnet for subnet in subnets if subnet["ip_version"] == 4 or row["mtu"] >= IPV6_MIN_MTU]
    reserved = {device_names.SERVICE_MAC, device_names.GATEWAY_MAC}
    used = [port for port in ports if port["device_id"] and _normalize_mac(port["mac_address"]) not in reserved]
    taken = reserved | {_normalize_mac(port["mac_address"]) for port in used}
    server_ports = tuple(
        _build_port(port, row, groups, taken) for port in used if belongs_to_server(port) and port["binding_host_id"]
    )
    legs = [
        _build_router_interface(port, row, subnets)
        for port in used
        if port["device_owner"] in (ROUTER_INTERFACE, ROUTER_GATEWAY) and port["device_id"] in routers
        if port["admin_state_up"] and row["admin_state_up"]
    ]
    edge = _build_gateway_interface(row, subnets, used)
    legs += [edge] if edge else []
    holders = {address: port.mac for port in server_ports for address in port.addresses}
    holders |= {address.ip: interface.mac for interface in legs for address in interface.addresses}
    built_subnets = tuple(_build_subnet(subnet, holders) for subnet in subnets)
    return Network(row["id"], get_bridge_name(row["id"]), row["mtu"], built_subnets, server_ports, tuple(legs), edge)


def _build_gateway_interface(network: Row, subnets: list[Row], ports: list[Row]) -> RouterInterface | None:
    """Return the external gateway's interface on an enabled external network, or None for other networks.

    It takes the gateway address of each subnet, unless a port has that address.
    """
    if not (network["external"] and network["admin_state_up"]):
        return None
    assigned = {address for port in ports for address in _parse_fixed_ips(port)}
    gateways = [ip_address(subnet["gateway_ip"]) for subnet in subnets if subnet["gateway_ip"]]
    free = tuple(address for address in gateways if address not in assigned)
    return _build_interface(
        device_names.format_gateway_link(network["id"]), device_names.GATEWAY_MAC, free, network, subnets
    )


def _build_router_interface(port: Row, network: Row, subnets: list[Row]) -> RouterInterface:
    link, own = device_names.format_router_link(port["device_id"], port["id"]), _parse_fixed_ips(port)
    is_gateway = any(_parse_address(subnet["gateway_ip"]) in own for subnet in subnets if subnet["gateway_ip"])
    other_project = port["device_owner"] == ROUTER_INTERFACE and port["project_id"] != network["project_id"]
    return replace(
        _build_interface(link, _normalize_mac(port["mac_address"]), own, network, subnets),
        foreign=other_project and not is_gateway,
    )


def _build_interface(
    link: str, mac: str, own: tuple[Address, ...], network: Row, subnets: list[Row]
) -> RouterInterface:
    prefixes = [ip_network(subnet["cidr"]) for subnet in subnets]
    interfaces = tuple(
        ip_interface(f"{address}/{prefix.prefixlen}") for address in own for prefix in prefixes if address in prefix
    )
    return RouterInterface(link, get_bridge_name(network["id"]), mac, network["mtu"], interfaces)


def _build_subnet(row: Row, holders: dict[Address, str]) -> Subnet:
    version = row["ip_version"]
    gateway = _parse_address(row["gateway_ip"]) if row["gateway_ip"] else None
    gateway = gateway if gateway and gateway.version == version else None
    return Subnet(
        prefix=ip_network(row["cidr"]),
        gateway=gateway,
        gateway_mac=holders.get(gateway) if gateway else None,
        dhcp=row["enable_dhcp"],
        mode=row["ipv6_address_mode"],
        name_servers=tuple(
            server for server in map(_parse_address, row["dns_nameservers"]) if server.version == version
        ),
        routes=tuple(route for route in _parse_routes(row["host_routes"]) if route.nexthop.version == version),
    )


def _build_port(row: Row, network: Row, groups: dict[str, Group], taken: set[str]) -> Port:
    """Convert a server port's row to its desired state.

    taken: MAC addresses that allowed address pairs must not use, because they would receive other ports' frames.
    """
    mac = _normalize_mac(row["mac_address"])
    options = [
        entry for entry in row["extra_dhcp_opts"] if int(entry.get("ip_version", 4)) == 4 and entry.get("opt_value")
    ]
    return Port(
        id=row["id"],
        server=row["device_id"],
        project=row["project_id"],
        up=is_plugged(row) and network["admin_state_up"],
        mac=mac,
        addresses=_parse_fixed_ips(row),
        link_local=_derive_link_local(mac),
        sources=tuple((entry, prefix) for entry, prefix in _list_sources(row) if entry == mac or entry not in taken),
        secured=row["port_security_enabled"],
        groups=tuple(groups[group] for group in row["security_groups"]),
        dhcp_options=tuple((entry["opt_name"], entry["opt_value"]) for entry in options),
    )


def _list_sources(port: Row) -> list[tuple[str, Prefix]]:
    mac = _normalize_mac(port["mac_address"])
    sources = [(mac, ip_network(address)) for address in _parse_fixed_ips(port)]
    for pair in port["allowed_address_pairs"]:
        sources.append((_normalize_mac(pair.get("mac_address") or mac), ip_network(pair["ip_address"], strict=False)))
    return sources + [
        (source_mac, ip_network(_derive_link_local(source_mac)))
        for source_mac in sorted({mac, *(source_mac for source_mac, _ in sources)})
    ]


# -- routers -----------------------------------------------------------------------------------------------------


def _build_router(
    row: Row, ports: list[Row], legs: dict[str, tuple[RouterInterface, Network]], floating: list[FloatingIP]
) -> Router:
    own = {
        port["id"]: legs[link]
        for port in ports
        if (link := device_names.format_router_link(row["id"], port["id"])) in legs
    }
    gateway, external = own.get(row["gateway_port_id"], (None, None))
    defaults = [
        Route(subnet.prefix.supernet(new_prefix=0), subnet.gateway)
        for subnet in (external.subnets if external else ())
        if subnet.gateway
    ]
    assigned = [address for interface, _ in own.values() for address in interface.addresses]
    routes = {
        route.destination: route for route in (*defaults, *_parse_routes(row["routes"])) if _is_usable(route, assigned)
    }
    return Router(
        id=row["id"],
        legs=tuple(interface for interface, _ in own.values()),
        gateway=gateway,
        snat=bool(gateway and row["external_gateway_info"]["enable_snat"]),
        routes=tuple(routes.values()),
        floating=tuple(floating) if gateway else (),
    )


def _is_usable(route: Route, assigned: list[Interface]) -> bool:
    """Return whether a route's next hop is a directly connected neighbour and its destination is not local."""
    if any(route.nexthop == own.ip or route.destination == own.network for own in assigned):
        return False
    return any(route.nexthop in own.network for own in assigned)


# -- values ------------------------------------------------------------------------------------------------------


def _parse_routes(rows: list[Row]) -> list[Route]:
    routes = [Route(ip_network(row["destination"]), _parse_address(row["nexthop"])) for row in rows]
    return [route for route in routes if route.destination.version == route.nexthop.version]


def _parse_fixed_ips(port: Row) -> tuple[Address, ...]:
    return tuple(_parse_address(fixed["ip_address"]) for fixed in port["fixed_ips"])


def _parse_address(text: str) -> Address:
    """Parse an IP address and drop its IPv6 zone id, which could be arbitrary text."""
    return ip_address(ip_address(text).packed)


def _normalize_mac(text: str) -> str:
    return bytes.fromhex(text.replace(":", "")).hex(":")


def _derive_link_local(mac: str) -> Address:
    return addresses.derive_eui64_address("fe80::/64", mac)
