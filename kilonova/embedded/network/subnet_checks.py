"""Checks of a subnet's own attributes: its CIDR, IPv6 modes, gateway, name servers and routes."""

from __future__ import annotations

import ipaddress
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import addresses, errors
from kilonova.embedded.resource.definition import Caller

_MIN_MTU: Final = {4: 68, 6: 1280}


def check(caller: Caller, subnet: Row, given: Row) -> None:
    """Raise InvalidInput for a new or changed subnet. given: the attributes that the request sets."""
    cidr = ipaddress.ip_network(subnet["cidr"])
    if "cidr" in given and (cidr.prefixlen == 0 or (cidr.version == 6 and not int(cidr.network_address))):
        raise errors.InvalidInput(reason=f"{cidr} cannot be a subnet")
    if given.get("enable_dhcp"):
        _check_dhcp(cidr)
    if "enable_dhcp" in given:
        _check_modes(subnet, cidr)
    if given.get("gateway_ip"):
        _check_gateway(caller, ipaddress.ip_address(given["gateway_ip"]), cidr)
    routes = (value for route in given.get("host_routes", ()) for value in route.values())
    for value in (*given.get("dns_nameservers", ()), *routes):
        if ipaddress.ip_network(value).version != cidr.version:
            raise errors.InvalidInput(reason=f"{value} does not match the ip_version {cidr.version}")


def check_mtu(network: Row, version: int) -> None:
    """Raise NetworkMTUSubnetConflict if the network's MTU is too small for an IP version."""
    if network["mtu"] < _MIN_MTU[version]:
        raise errors.NetworkMTUSubnetConflict(id=network["id"], version=version, mtu=_MIN_MTU[version])


def _check_dhcp(cidr: addresses.Network) -> None:
    if cidr.num_addresses < 4:
        raise errors.InvalidInput(reason=f"{cidr} is too small for enable_dhcp")
    # Neutron also refuses loopback ranges. Here they keep a test that connects to its servers from real machines.
    if cidr.is_multicast or not int(cidr.network_address):
        raise errors.InvalidInput(reason=f"enable_dhcp excludes {cidr}: it is multicast, or begins at 0.0.0.0")


def _check_modes(subnet: Row, cidr: addresses.Network) -> None:
    modes = {subnet["ipv6_ra_mode"], subnet["ipv6_address_mode"]} - {None}
    if modes and cidr.version == 4:
        raise errors.InvalidInput(reason="ipv6_ra_mode and ipv6_address_mode are for IPv6")
    if modes and not subnet["enable_dhcp"]:
        raise errors.InvalidInput(reason="ipv6_ra_mode and ipv6_address_mode need enable_dhcp")
    if len(modes) > 1:
        raise errors.InvalidInput(reason="ipv6_ra_mode and ipv6_address_mode must be equal when both are given")
    if addresses.is_automatic(subnet) and cidr.prefixlen != 64:
        raise errors.InvalidInput(reason="automatic addresses need a /64")


def _check_gateway(caller: Caller, gateway: addresses.Address, cidr: addresses.Network) -> None:
    if gateway.version != cidr.version or (cidr.version == 4 and gateway in (cidr[0], cidr[-1])):
        raise errors.InvalidInput(reason=f"{gateway} cannot be the gateway of {cidr}")
    if caller.api.has_dataplane and gateway not in cidr and not (gateway.version == 6 and gateway.is_link_local):
        raise errors.InvalidInput(reason=f"QEMU guests could not reach the gateway {gateway} outside {cidr}")
