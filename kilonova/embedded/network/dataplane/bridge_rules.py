"""The nftables rules of a network's bridge, which control the frames that each port may send and receive.

The bridge does not learn MAC addresses, so it floods each frame to all of its ports. A frame is marked on ingress, and
each port's chain decides by mark and destination. `GUARD` drops unmarked frames, so a tap device without rules passes
no traffic.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from kilonova.embedded.network.dataplane import device_names, nft, security_group_rules
from kilonova.embedded.network.dataplane.model import Network, Port, Prefix, RouterInterface
from kilonova.embedded.network.dataplane.network_namespace import list_service_addresses

_ROUTED: Final = 1  # goes to the network's namespace only
_CHECKED: Final = 2  # goes to its destination
_DIRECT: Final = 3  # goes to its destination, if the groups there allow it without connection tracking

_MULTICAST: Final = "@ll,0,8 & 1 == 1"
_UNICAST: Final = "@ll,0,8 & 1 == 0"
_DISCOVERY: Final = "icmpv6 type { nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert }"
_DHCP_REQUESTS: Final = ("ip daddr 255.255.255.255 udp sport 68 udp dport 67", "ip6 daddr ff02::1:2 udp dport 547")
_DHCP_CLIENT_MAC: Final = "@th,288,48"
_ADVERTISED_TARGET: Final = "@th,64,128"
_ONLY_IP: Final = "ether type != { arp, ip, ip6 } drop"
_FLOOD_LIMITS: Final = (
    f"{_MULTICAST} limit rate over 500/second burst 1000 packets drop",
    "udp dport { 67, 547 } limit rate over 5/second burst 50 packets drop",
    "icmpv6 type nd-router-solicit limit rate over 1/second burst 10 packets drop",
)
_SERVICE_LIMIT: Final = "tcp flags & (syn | ack) == syn limit rate over 50/second burst 300 packets drop"

GUARD: Final = (
    nft.hook("prerouting", "meta mark set 0", priority=-400),
    nft.hook("forward", "meta mark 0 drop", priority=-400),
    nft.hook("input", "drop"),
    nft.hook("output", "drop"),
)


def build_table(network: Network, taps: Mapping[str, Sequence[str]]) -> nft.Table:
    """Return the nftables bridge table of a network.

    taps: tap device names by port id; a port has two during a live migration.
    """
    ports = [port for port in network.ports if port.id in taps]
    members = {tap: port.id for port in ports for tap in taps[port.id]}
    members |= {interface.link: interface.link for interface in network.legs} | {
        device_names.format_service_link(network.id): "service"
    }
    links = {nft.quote(link): chain for link, chain in members.items()}
    ours = f"iifname {nft.format_set(links)}"
    chains = [
        *security_group_rules.build_chains(ports, tracked=False),
        _build_classify_chain(network),
        *_build_service_chains(),
    ]
    for port in ports:
        chains += [*_build_from_port_chains(network, port), _build_to_port_chain(network, port)]
    for interface in network.legs:
        chains += [
            _build_from_router_chain(network, interface),
            nft.chain(f"to_{interface.link}", *_build_mac_filter([interface.mac])),
        ]
    entering = nft.format_map("iifname vmap", {link: f"goto from_{chain}" for link, chain in links.items()})
    leaving = nft.format_map(f"{ours} oifname vmap", {link: f"goto to_{chain}" for link, chain in links.items()})
    return (
        *chains,
        nft.hook("prerouting", entering, priority=-300),
        nft.hook("forward", leaving, f"{ours} drop", priority=-300),
    )


def _set_mark(mark: int) -> str:
    return f"meta mark set {mark} accept"


def _build_classify_chain(network: Network) -> nft.Chain:
    """Return the nftables chain that sets a firewall mark on each frame to say how the bridge delivers it.

    A "routed" frame goes only to the network's namespace. A "checked" frame goes to its destination. A "direct" frame
    goes to its destination if the security groups there allow it without connection tracking. Unroutable frames return
    to the calling chain, which then applies the sender's security groups.
    """
    secured = [mac for port in network.ports if port.secured for mac in port.macs]
    known = nft.format_set([*network.macs, device_names.SERVICE_MAC])
    return nft.chain(
        "classify",
        f"ether type arp {_set_mark(_CHECKED)}",
        f"{_DISCOVERY} {_set_mark(_CHECKED)}",
        *(f"{request} {_set_mark(_DIRECT)}" for request in _DHCP_REQUESTS),
        f"meta mark set {_DIRECT}",
        "ether type != { ip, ip6 } return",
        "ip6 saddr fe80::/10 return",
        "ip6 daddr fe80::/10 return",
        nft.format_match("ether saddr", secured, f"ether daddr {known} {_set_mark(_ROUTED)}"),
        nft.format_match(
            "ether daddr", [*secured, device_names.SERVICE_MAC], f"ether saddr {known} {_set_mark(_ROUTED)}"
        ),
    )


def _build_service_chains() -> list[nft.Chain]:
    return [
        nft.chain("from_service", _set_mark(_CHECKED)),
        nft.chain(
            "to_service",
            f"meta mark {_ROUTED} accept",
            *(f"{request} accept" for request in _DHCP_REQUESTS),
            f"meta mark {_DIRECT} drop",
            *_build_mac_filter([device_names.SERVICE_MAC]),
        ),
    ]


def _build_service_rules(network: Network, verdict: str) -> list[str]:
    return [f"{nft.IP[own.version]} daddr {own.ip} {verdict}" for own in list_service_addresses(network)]


def _build_from_router_chain(network: Network, interface: RouterInterface) -> nft.Chain:
    """Return the chain for frames from a router interface.

    Guests behind another project's router may lack port security, so they must not be able to spoof this network's
    addresses.
    """
    rules = _build_service_rules(network, "drop")
    if interface.foreign:
        rules += [f"{nft.IP[own.version]} saddr {own.ip} goto classify" for own in interface.addresses]
        local = (device_names.SERVICE_IPV4, *(subnet.prefix for subnet in network.subnets))
        rules += [f"{nft.IP[source.version]} saddr {source} drop" for source in local]
    return nft.chain(f"from_{interface.link}", *rules, "goto classify")


def _build_from_port_chains(network: Network, port: Port) -> list[nft.Chain]:
    """Return the chains for frames that a guest's port sends.

    Even without port security, only the port's own source addresses may reach the metadata service, which identifies
    the server by them.
    """
    own = [
        f"{nft.IP[address.version]} saddr {address} {_set_mark(_ROUTED)}"
        for address in (*port.addresses, port.link_local)
    ]
    entering = nft.chain(
        f"from_{port.id}",
        *_FLOOD_LIMITS,
        f"jump genuine_{port.id}" if port.secured else f"ether saddr {_format_other_macs(network, port)} drop",
        *_build_service_rules(network, f"goto asks_{port.id}"),
        "jump classify",
        *(security_group_rules.build_jump_rules([port], ingress=False) if port.secured else ()),
    )
    metadata_chain = nft.chain(f"asks_{port.id}", _SERVICE_LIMIT, *own, "drop")
    return [*([_build_anti_spoofing_chain(port)] if port.secured else []), metadata_chain, entering]


def _build_anti_spoofing_chain(port: Port) -> nft.Chain:
    """Return a port's anti-spoofing chain: it drops forged addresses and DHCP server or router messages."""
    macs = nft.format_set(port.macs)
    other_client = " ".join(f"{_DHCP_CLIENT_MAC} != 0x{mac.replace(':', '')}" for mac in port.macs)
    other_target = " ".join(_match_target_outside(prefix) for _, prefix in port.sources if prefix.version == 6)
    return nft.chain(
        f"genuine_{port.id}",
        _ONLY_IP,
        f"ether saddr != {macs} drop",
        f"arp saddr ether != {macs} drop",
        "udp dport { 68, 546 } drop",
        f"udp dport 67 {other_client} drop",
        "icmpv6 type { nd-router-advert, nd-redirect } drop",
        f"icmpv6 type nd-neighbor-advert {other_target} drop",
        *(f"ether saddr {mac} {nft.IP[prefix.version]} saddr {prefix} return" for mac, prefix in port.sources),
        *(f"arp saddr ip {prefix} return" for _, prefix in port.sources if prefix.version == 4),
        # Allow DHCP and duplicate address detection from a guest that has no address yet.
        f"ip saddr 0.0.0.0 {_DHCP_REQUESTS[0]} return",
        "arp saddr ip 0.0.0.0 return",
        "ip6 saddr :: icmpv6 type { nd-router-solicit, nd-neighbor-solicit } return",
        "drop",
    )


def _match_target_outside(prefix: Prefix) -> str:
    return f"{_ADVERTISED_TARGET} & {int(prefix.netmask):#x} != {int(prefix.network_address):#x}"


def _build_to_port_chain(network: Network, port: Port) -> nft.Chain:
    """Return the chain for frames delivered to a guest's port.

    A port without port security also receives frames for unknown MAC addresses, which may be behind it.
    """
    if not port.secured:
        rules = [f"meta mark {_ROUTED} drop", f"ether daddr {_format_other_macs(network, port)} drop"]
    else:
        checked = f"meta mark {_CHECKED} accept"
        rules = [
            *_build_mac_filter(port.macs),
            _ONLY_IP,
            checked,
            *security_group_rules.build_jump_rules([port], ingress=True),
        ]
    echo = f"ether saddr {port.mac} drop"  # from the port's other tap
    return nft.chain(f"to_{port.id}", echo, *rules)


def _format_other_macs(network: Network, port: Port) -> str:
    return nft.format_set(sorted({*network.macs, device_names.SERVICE_MAC} - set(port.macs)))


def _build_mac_filter(macs: Sequence[str]) -> list[str]:
    return [f"meta mark {_ROUTED} drop", f"{_UNICAST} ether daddr != {nft.format_set(macs)} drop"]
