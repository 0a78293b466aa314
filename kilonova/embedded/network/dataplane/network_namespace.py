"""The Linux namespace of a network, which enforces security groups and hosts DHCP and metadata.

Connection tracking on a bridge needs a kernel module that an unprivileged user cannot load, so packets are routed
through this namespace, transparently to guests. A frame arrives with the MAC address of its real destination, which
becomes the packet's firewall mark, and policy routing delivers it there.
"""

from __future__ import annotations

from ipaddress import ip_interface
from typing import Final

from kilonova.embedded.network.dataplane import device_names, fwmark_routing, ip_links, nft, security_group_rules
from kilonova.embedded.network.dataplane.device_names import SERVICE_DEVICE, SERVICE_MAC
from kilonova.embedded.network.dataplane.ip_links import Link, Namespace
from kilonova.embedded.network.dataplane.model import IPV6_MIN_MTU, Interface, Network

_NEW_CONNECTIONS: Final = "ct status & confirmed == 0 limit rate over 1000/second burst 5000 packets drop"
_SYSCTLS: Final = {
    **ip_links.ROUTING,
    f"ipv6/conf/{SERVICE_DEVICE}/addr_gen_mode": 1,  # no link-local address but ours
}


def list_service_addresses(network: Network) -> tuple[Interface, ...]:
    """Return the IP addresses of a network's namespace: the metadata addresses and one per IPv6 subnet.

    dnsmasq needs an address in each IPv6 subnet; it gets the first, or the last if the first is the gateway.
    """
    ipv6 = [
        ip_interface(f"{subnet.prefix[-1 if subnet.gateway == subnet.prefix[0] else 0]}/{subnet.prefix.prefixlen}")
        for subnet in network.subnets
        if subnet.prefix.version == 6
    ]
    usable = [
        address
        for address in ipv6
        if address.network.num_addresses > 2 and not (address.is_multicast or address.ip.is_unspecified)
    ]
    link_local = [ip_interface(f"{device_names.SERVICE_IPV6}/64")] if ipv6 else []
    return ip_interface(device_names.SERVICE_IPV4), *link_local, *usable


def describe(network: Network) -> Namespace:
    """Return the desired state of the namespace for a network that has server ports."""
    name, link = device_names.format_network_namespace(network.id), device_names.format_service_link(network.id)
    mtu, addresses, marks = (
        max(network.mtu, IPV6_MIN_MTU),
        list_service_addresses(network),
        fwmark_routing.assign_marks(network.macs),
    )
    return Namespace(
        name,
        cables=(Link(link, ip_links.format_veth(SERVICE_DEVICE, name), mtu, network.bridge),),
        links=(Link(SERVICE_DEVICE, mtu=mtu, mac=SERVICE_MAC, addresses=addresses),),
        sysctls=_SYSCTLS,
        tables={
            "netdev arrival": (_build_ingress_chain(network, marks),),
            "inet groups": _build_groups_table(network, marks),
            "inet services": _build_services_table(network, marks),
        },
        marks={address.version: marks for address in addresses},
    )


def _build_ingress_chain(network: Network, marks: dict[str, int]) -> nft.Chain:
    """Return the ingress chain that marks each packet by its destination MAC address.

    Router advertisements come from this namespace, so IPv6 packets sent to its own MAC are passed on to the gateway.
    """
    return nft.hook(
        "ingress",
        nft.format_map("meta mark set ether daddr map", marks),
        *(
            f"ether daddr {SERVICE_MAC} ip6 saddr {subnet.prefix} meta mark set {marks[subnet.gateway_mac]}"
            for subnet in network.subnets
            if subnet.prefix.version == 6 and subnet.gateway_mac
        ),
        "meta pkttype other meta pkttype set host",
        device=SERVICE_DEVICE,
    )


def _build_services_table(network: Network, marks: dict[str, int]) -> nft.Table:
    """Return the table that filters the namespace's own traffic: DHCP, metadata and `kilonova ssh`.

    Outgoing TCP goes to the port that owns the address, regardless of which guest replies to ARP.
    """
    to_owners = (
        f"{nft.IP[address.version]} daddr {address} meta mark set {marks[port.mac]} accept"
        for port in network.ports
        for address in (*port.addresses, port.link_local)
    )
    return (
        nft.hook(
            "input",
            "ct state established accept",
            "tcp dport 80 tcp flags & (syn | ack) == syn accept",
            "udp dport { 67, 547 } accept",
            "ct state new limit rate over 100/second burst 100 packets drop",
            "meta l4proto { 1, 58 } accept",
            "drop",
        ),
        nft.hook(
            "output",
            "icmp type redirect drop",
            "icmpv6 type nd-redirect drop",
            "meta l4proto tcp goto owners",
            kind="route",
        ),
        nft.chain("owners", *to_owners),
    )


def _build_groups_table(network: Network, marks: dict[str, int]) -> nft.Table:
    """Return the table that applies the sender's security groups to a packet, and then the receiver's."""
    chains = security_group_rules.build_chains(network.ports, tracked=True)
    for mac, mark in marks.items():
        ports = [port for port in network.ports if port.secured and mac in port.macs]
        limit = "" if any(interface.mac == mac for interface in network.legs) else _NEW_CONNECTIONS
        chains.append(
            nft.chain(
                f"from_{mark}", limit, *(security_group_rules.build_jump_rules(ports, ingress=False) if ports else ())
            )
        )
        chains.append(
            nft.chain(f"to_{mark}", *(security_group_rules.build_jump_rules(ports, ingress=True) if ports else ()))
        )
    senders = nft.format_map("ether saddr vmap", {mac: f"goto from_{mark}" for mac, mark in marks.items()})
    receivers = nft.format_map("meta mark vmap", {mark: f"goto to_{mark}" for mark in marks.values()})
    drop_misrouted = (
        f"rt {nft.IP[version]} nexthop != {hops} drop" for version, hops in fwmark_routing.NEIGHBOURS.items()
    )
    return (
        *chains,
        nft.hook("forward", *drop_misrouted, senders, "drop"),
        nft.hook("forward", receivers, "drop", priority=1),
    )
