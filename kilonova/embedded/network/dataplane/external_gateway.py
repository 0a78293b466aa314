"""The gateway of external networks in the top-level rootless namespace: links, NAT and firewall rules."""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

from kilonova.embedded.network.dataplane import device_names, nft
from kilonova.embedded.network.dataplane.ip_links import Link
from kilonova.embedded.network.dataplane.model import LOOPBACK, Network
from kilonova.rootless import uplink

HOST: Final = IPv4Address(uplink.GATEWAY)
"""The source address of connections forwarded from the host's loopback; guests would drop packets from 127.0.0.0/8."""
_BLOCKED: Final = (
    LOOPBACK,
    uplink.NETWORK,
    "0.0.0.0/8",
    "224.0.0.0/3",
    # The host may be a server of another cloud, with a metadata service at one of these addresses.
    "169.254.0.0/16",
    "100.100.100.200",
    "168.63.129.16",
    "192.0.0.192",
)
_LOCAL_ROUTE: Final = re.compile(r"-- ([\d.]+)\n(?: +/.*\n)*? +/(\d+) host LOCAL")


def read_host_addresses() -> frozenset[IPv4Network]:
    """Return the host's current IP addresses, which must be blocked so that guests cannot reach its services."""
    routes = Path("/proc/net/fib_trie").read_text()
    return frozenset(IPv4Network(f"{address}/{length}") for address, length in _LOCAL_ROUTE.findall(routes))


def build_links(network: Network) -> list[Link]:
    """Return the veth pair between an external network's bridge and the gateway; empty for other networks."""
    if (interface := network.edge) is None:
        return []
    device = device_names.format_gateway_device(network.id)
    return [
        Link(interface.link, f"veth peer name {device}", interface.mtu, interface.bridge),
        Link(device, mtu=interface.mtu, mac=interface.mac, addresses=interface.addresses),
    ]


def build_table(networks: Iterable[Network], host: Iterable[IPv4Network]) -> nft.Table:
    """Return the nftables table of the external gateway's namespace.

    Guests must not connect to that namespace, because QEMU and `kilonova inside` listen there.
    """
    edges, out = nft.quote(device_names.GATEWAY_PREFIX + "*"), nft.quote(uplink.DEVICE)
    public = [address.network for net in networks if net.edge for address in net.edge.addresses if address.version == 4]
    return (
        nft.hook(
            "input",
            'iifname "lo" accept',
            f"ip daddr {LOOPBACK[1]} drop",
            "ct state established,related accept",
            f"iifname {edges} icmp type echo-request accept",
            f"iifname {edges} icmpv6 type {{ echo-request, nd-neighbor-solicit, nd-neighbor-advert }} accept",
            "drop",
        ),
        nft.chain(
            "outward",
            f"ip daddr {uplink.NAME_SERVER} meta l4proto {{ 6, 17 }} th dport 53 accept",
            f"ip daddr {nft.format_ranges([*map(IPv4Network, _BLOCKED), *host])} drop",
            "ct state invalid drop",
        ),
        nft.hook(
            "forward",
            f"iifname {edges} oifname {out} ip saddr {nft.format_ranges(public)} goto outward" if public else "",
            f"iifname {out} ct state established,related accept",
            f"iifname {edges} oifname {edges} accept",
            "drop",
        ),
        nft.hook("postrouting", f"oifname {out} masquerade", kind="nat", priority=100),
    )
