"""Names of the data plane's links, namespaces and daemons, and the addresses common to all networks."""

from __future__ import annotations

import re
from ipaddress import IPv4Address, IPv6Address
from typing import Final

SERVICE_MAC: Final = "fa:16:a9:fe:a9:fe"
SERVICE_IPV4: Final = IPv4Address("169.254.169.254")
SERVICE_IPV6: Final = IPv6Address("fe80::a9fe:a9fe")
"""The addresses of a network's namespace, which serves DHCP and metadata."""
SERVICE_DEVICE: Final = "guests"
"""The device in a network's namespace that has the DHCP and metadata addresses."""
GATEWAY_MAC: Final = "fa:16:a9:fe:00:01"
"""The MAC address of the outer namespace on an external network."""

GATEWAY_PREFIX: Final = "gw-"
DHCP_PREFIX: Final = "dhcp-"
OUR_LINKS: Final = re.compile(r"(brq|ns-|ex-)[0-9a-f]{8}-[0-9a-f]{2}|r[0-9a-f]{14}")
OUR_NAMESPACES: Final = re.compile(r"(network|router)-[0-9a-f-]{36}")
TAP: Final = re.compile(r"t(?:ap|\d{3})(?P<port>[0-9a-f]{8}-[0-9a-f]{2})")
"""The names of the tap devices that the virt driver creates. The digits are the number of a host."""


def shorten(uuid: str) -> str:
    """Return the first 11 characters of a UUID, which fit into a link name."""
    return uuid[:11]


def format_network_namespace(network_id: str) -> str:
    """Return the name of a network's namespace.

    Security groups do not apply to connections from that namespace to a fixed IP.
    """
    return f"network-{network_id}"


def format_router_namespace(router_id: str) -> str:
    """Return the name of a router's namespace."""
    return f"router-{router_id}"


def format_service_link(network_id: str) -> str:
    """Return the name of the bridge port that leads to a network's namespace."""
    return f"ns-{shorten(network_id)}"


def format_router_link(router_id: str, port_id: str) -> str:
    """Return the name of the bridge port for a router's interface."""
    return f"r{router_id[:7]}{port_id[:7]}"


def format_gateway_link(network_id: str) -> str:
    """Return the name of the bridge port that connects an external network to the external gateway."""
    return f"ex-{shorten(network_id)}"


def format_gateway_device(network_id: str) -> str:
    """Return the name of the external gateway's veth end, which has the network's gateway addresses."""
    return GATEWAY_PREFIX + shorten(network_id)


def format_dhcp_daemon(network_id: str) -> str:
    """Return the name under which the rootless namespace's supervisor runs a network's dnsmasq."""
    return DHCP_PREFIX + shorten(network_id)
