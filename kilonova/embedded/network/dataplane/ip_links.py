"""The desired links, addresses and routes of a namespace, and the `ip` commands that converge to them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any, Final

from kilonova.core.data_classes import dataclass
from kilonova.embedded.network.dataplane.model import Interface, Route
from kilonova.embedded.network.dataplane.nft import Table

IpRecord = dict[str, Any]
"""A link or a route as `ip -json` shows it."""
BRIDGE: Final = "bridge ageing_time 0 mcast_snooping 0"
"""The `ip link add` type arguments of a bridge that does not learn MAC addresses."""
PLAIN_BRIDGES: Final = {f"bridge/bridge-nf-call-{tables}": 0 for tables in ("iptables", "ip6tables", "arptables")}
"""Sysctls that keep bridged frames out of the IP firewall rules, even on a host that has loaded br_netfilter."""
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
    """The desired state of a network link, which is always up.

    kind: the arguments of `ip link add NAME type`; None for a link that is created with another, such as a veth peer.
    """

    name: str
    kind: str | None = None
    mtu: int | None = None
    master: str | None = None
    mac: str | None = None
    addresses: tuple[Interface, ...] = ()


@dataclass(frozen=True, slots=True)
class Namespace:
    """The desired state of a named Linux network namespace.

    cables: the veth links in the parent namespace whose peers are in this namespace.
    sysctls: values by path under /proc/sys/net.
    tables: nftables tables by family and name.
    marks: the firewall marks that need policy routes, by IP version.
    """

    name: str
    cables: tuple[Link, ...]
    links: tuple[Link, ...]
    sysctls: Mapping[str, int]
    tables: Mapping[str, Table]
    routes: tuple[Route, ...] = ()
    marks: Mapping[int, Mapping[str, int]] = field(default_factory=dict)


def format_veth(peer: str, namespace: str) -> str:
    """Return the `ip link add` type arguments of a veth pair whose peer is in the given namespace."""
    return f"veth peer name {peer} netns {namespace}"


def build_link_commands(desired: Iterable[Link], seen: Mapping[str, IpRecord]) -> list[str]:
    """Return the `ip` commands that create and configure the desired links.

    seen: the existing links, by name.
    """
    return [command for link in desired for command in _diff_link(link, seen.get(link.name, {}))]


def _diff_link(link: Link, seen: IpRecord) -> list[str]:
    commands = [f"link add {link.name} type {link.kind}"] if link.kind and not seen else []
    settings = {"mtu": link.mtu, "master": link.master, "address": link.mac}
    updates = [f"{key} {value}" for key, value in settings.items() if value is not None and seen.get(key) != value]
    if updates or "UP" not in seen.get("flags", ()):
        commands.append(" ".join((f"link set {link.name}", *updates, "up")))
    current = [ip_interface(f"{entry['local']}/{entry['prefixlen']}") for entry in seen.get("addr_info", ())]
    stale = [entry for entry in current if entry not in link.addresses and not _is_kernel_assigned(entry)]
    missing = [entry for entry in link.addresses if stale or entry not in current]  # deletion also drops secondaries
    commands += [f"address del {entry} dev {link.name}" for entry in reversed(stale)]
    commands += [f"address replace {entry} dev {link.name} {_ADDRESS_FLAGS[entry.version]}" for entry in missing]
    if missing and link.mac:  # with arp_notify, this makes the kernel announce the addresses
        commands.append(f"link set {link.name} address {link.mac}")
    return commands


def _is_kernel_assigned(address: Interface) -> bool:
    return address.version == 6 and address.is_link_local


def build_route_commands(desired: Sequence[Route], seen: Iterable[IpRecord]) -> tuple[list[str], list[str]]:
    """Return two lists of `ip` commands: one deletes stale static routes, the other adds the desired routes."""
    current = [_parse_route(route) for route in seen if route.get("protocol") == "static" and "gateway" in route]
    return (
        [f"route del {route.destination} via {route.nexthop}" for route in current if route not in desired],
        [f"route replace {route.destination} via {route.nexthop} proto static" for route in desired],
    )


def _parse_route(seen: IpRecord) -> Route:
    nexthop = ip_address(seen["gateway"])
    return Route(ip_network(f"{nexthop}/0" if seen["dst"] == "default" else seen["dst"], strict=False), nexthop)
