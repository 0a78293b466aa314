"""The networks and routers that should exist, as values.

They hold numbers, parsed addresses and ids that the service has generated, so that scripts which are made of them
contain no text of a tenant. The exceptions, `Port.project` and `Port.dhcp_options`, say how they are used.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network, IPv6Address, IPv6Interface, IPv6Network
from typing import Final

Address = IPv4Address | IPv6Address
Prefix = IPv4Network | IPv6Network
Interface = IPv4Interface | IPv6Interface
LOOPBACK: Final = IPv4Network("127.0.0.0/8")
IPV6_MIN_MTU: Final = 1280


@dataclass(frozen=True, slots=True)
class Route:
    """A route of a router, or one that DHCP gives to guests."""

    destination: Prefix
    nexthop: Address


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule of a security group.

    low, high: ports, or ICMP's type and code. remote: None means any address. remote_group: the id of the group whose
    members `remote` lists.
    """

    ingress: bool
    version: int
    protocol: int | None
    low: int | None
    high: int | None
    remote: tuple[Prefix, ...] | None
    remote_group: str | None


@dataclass(frozen=True, slots=True)
class Group:
    """A security group."""

    id: str
    stateful: bool
    rules: tuple[Rule, ...]


@dataclass(frozen=True, slots=True)
class Subnet:
    """A subnet. mode: how guests get IPv6 addresses. gateway_mac: None while nobody has the gateway's address."""

    prefix: Prefix
    gateway: Address | None
    gateway_mac: str | None
    dhcp: bool
    mode: str | None
    name_servers: tuple[Address, ...]
    routes: tuple[Route, ...]


@dataclass(frozen=True, slots=True)
class Port:
    """A port of a server that is bound to a host.

    project: goes to the metadata service only. addresses: its fixed IPs. sources: each MAC address that it may use,
    with a range that it may send from. secured: port security is on. dhcp_options: name and value as the tenant wrote
    them, which `dhcp` checks.
    """

    id: str
    server: str
    project: str
    up: bool
    mac: str
    addresses: tuple[Address, ...]
    link_local: Address
    sources: tuple[tuple[str, Prefix], ...]
    secured: bool
    groups: tuple[Group, ...]
    dhcp_options: tuple[tuple[str, str], ...]

    @property
    def macs(self) -> list[str]:
        """Its own MAC address and those of its allowed address pairs."""
        return sorted({mac for mac, _ in self.sources})


@dataclass(frozen=True, slots=True)
class Leg:
    """The connection of a router, or of the outer namespace, to a network.

    link: its port on the bridge. foreign: another project than the network's has connected it, and not as a gateway.
    """

    link: str
    bridge: str
    mac: str
    mtu: int
    addresses: tuple[Interface, ...]
    foreign: bool = False


@dataclass(frozen=True, slots=True)
class Network:
    """A network. edge: that one of its legs which leads to the outer namespace, if it is external."""

    id: str
    bridge: str
    mtu: int
    subnets: tuple[Subnet, ...]
    ports: tuple[Port, ...]
    legs: tuple[Leg, ...]
    edge: Leg | None

    @property
    def macs(self) -> list[str]:
        """The MAC addresses of all servers and routers."""
        return sorted({mac for port in self.ports for mac in port.macs} | {leg.mac for leg in self.legs})


@dataclass(frozen=True, slots=True)
class FloatingIP:
    """A floating IP that is associated with a port, which is None unless a server has it."""

    address: IPv4Address
    fixed: IPv4Address
    port: Port | None


@dataclass(frozen=True, slots=True)
class Router:
    """A router that is administratively up. gateway: that one of its legs which is on an external network."""

    id: str
    legs: tuple[Leg, ...]
    gateway: Leg | None
    snat: bool
    routes: tuple[Route, ...]
    floating: tuple[FloatingIP, ...]


@dataclass(frozen=True, slots=True)
class Topology:
    """Everything that should exist."""

    networks: tuple[Network, ...]
    routers: tuple[Router, ...]
