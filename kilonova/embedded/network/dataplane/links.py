"""Links, addresses and routes of a namespace, and the commands of `ip` that turn what is there into what should be."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any, Final

from kilonova.embedded.network.dataplane.model import Interface, Route
from kilonova.embedded.network.dataplane.nft import Table

Seen = dict[str, Any]
"""A link or a route as `ip -json` shows it."""
BRIDGE: Final = "bridge ageing_time 0 mcast_snooping 0"
"""A bridge that learns no addresses."""
PLAIN_BRIDGES: Final = {f"bridge/bridge-nf-call-{tables}": 0 for tables in ("iptables", "ip6tables", "arptables")}
"""Sysctls that keep bridged frames from the rules for IP, also on a host that has loaded br_netfilter."""
ROUTING: Final = {
    "ipv4/ip_forward": 1,
    "ipv4/conf/*/rp_filter": 0,
    "ipv6/conf/all/forwarding": 1,
    "ipv6/conf/*/accept_dad": 0,
    "netfilter/nf_conntrack_tcp_be_liberal": 1,
}
"""Sysctls of a namespace that routes."""
_ADDRESS_FLAGS: Final = {4: "scope global", 6: "nodad"}  # the default scope in 127.0.0.0/8 is `host`


@dataclass(frozen=True, slots=True)
class Link:
    """A link that is up.

    kind: the arguments of `ip link add NAME type`; None for a link that comes with another one.
    """

    name: str
    kind: str | None = None
    mtu: int | None = None
    master: str | None = None
    mac: str | None = None
    addresses: tuple[Interface, ...] = ()


@dataclass(frozen=True, slots=True)
class Namespace:
    """A named network namespace.

    cables: the veth links of the outer namespace whose peers are in it. sysctls: by their path below /proc/sys/net.
    tables: of nftables, by family and name. marks: those of `mark_routes`, by IP version.
    """

    name: str
    cables: tuple[Link, ...]
    links: tuple[Link, ...]
    sysctls: Mapping[str, int]
    tables: Mapping[str, Table]
    routes: tuple[Route, ...] = ()
    marks: Mapping[int, Mapping[str, int]] = field(default_factory=dict)


def veth(peer: str, namespace: str) -> str:
    """Return the kind of a link whose peer is in a namespace."""
    return f"veth peer name {peer} netns {namespace}"


def link_commands(wanted: Iterable[Link], seen: Mapping[str, Seen]) -> list[str]:
    """Return the commands that make and configure links. seen: the existing ones, by name."""
    return [command for link in wanted for command in _mend(link, seen.get(link.name, {}))]


def _mend(link: Link, seen: Seen) -> list[str]:
    commands = [f"link add {link.name} type {link.kind}"] if link.kind and not seen else []
    settings = {"mtu": link.mtu, "master": link.master, "address": link.mac}
    wrong = [f"{key} {value}" for key, value in settings.items() if value is not None and seen.get(key) != value]
    if wrong or "UP" not in seen.get("flags", ()):
        commands.append(" ".join((f"link set {link.name}", *wrong, "up")))
    held = [ip_interface(f"{one['local']}/{one['prefixlen']}") for one in seen.get("addr_info", ())]
    stale = [one for one in held if one not in link.addresses and not _automatic(one)]
    missing = [one for one in link.addresses if stale or one not in held]  # a deleted address takes secondaries along
    commands += [f"address del {one} dev {link.name}" for one in reversed(stale)]
    commands += [f"address replace {one} dev {link.name} {_ADDRESS_FLAGS[one.version]}" for one in missing]
    if missing and link.mac:  # with arp_notify, this makes the kernel announce the addresses
        commands.append(f"link set {link.name} address {link.mac}")
    return commands


def _automatic(address: Interface) -> bool:
    return address.version == 6 and address.is_link_local


def route_commands(wanted: Sequence[Route], seen: Iterable[Seen]) -> tuple[list[str], list[str]]:
    """Return the commands that delete routes, and those that add them."""
    held = [_route(one) for one in seen if one.get("protocol") == "static" and "gateway" in one]
    return (
        [f"route del {one.destination} via {one.nexthop}" for one in held if one not in wanted],
        [f"route replace {one.destination} via {one.nexthop} proto static" for one in wanted],
    )


def _route(seen: Seen) -> Route:
    nexthop = ip_address(seen["gateway"])
    return Route(ip_network(f"{nexthop}/0" if seen["dst"] == "default" else seen["dst"], strict=False), nexthop)
