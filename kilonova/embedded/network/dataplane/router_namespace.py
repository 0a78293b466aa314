"""The namespace of a router: its ports, routes, SNAT and floating IPs."""

from __future__ import annotations

from ipaddress import ip_interface
from typing import Final

from kilonova.embedded.network.dataplane import device_names, ip_links, nft
from kilonova.embedded.network.dataplane.external_gateway import HOST
from kilonova.embedded.network.dataplane.ip_links import Link, Namespace
from kilonova.embedded.network.dataplane.model import LOOPBACK, Router, RouterInterface

_SYSCTLS: Final = {
    **ip_links.ROUTING,
    "ipv4/conf/all/route_localnet": 1,  # floating IPs may be in 127.0.0.0/8
    "ipv4/conf/all/arp_notify": 1,
    "ipv4/conf/all/arp_ignore": 1,  # a port replies for its own addresses only
    "ipv4/conf/all/arp_announce": 2,
}


def describe(router: Router) -> Namespace:
    """Return the desired state of a router's Linux network namespace.

    The namespace's loopback device stays down, because it would otherwise claim all of 127.0.0.0/8.
    """
    name = device_names.format_router_namespace(router.id)
    floating = tuple(ip_interface(floating_ip.address) for floating_ip in router.floating)
    return Namespace(
        name,
        cables=tuple(
            Link(interface.link, ip_links.format_veth(interface.link, name), interface.mtu, interface.bridge)
            for interface in router.legs
        ),
        links=tuple(
            Link(
                interface.link,
                mtu=interface.mtu,
                mac=interface.mac,
                addresses=interface.addresses + (floating if interface == router.gateway else ()),
            )
            for interface in router.legs
        ),
        sysctls=_SYSCTLS,
        tables={"ip router": _build_nat_table(router, router.gateway)} if router.gateway else {},
        routes=router.routes,
    )


def _build_nat_table(router: Router, gateway: RouterInterface) -> nft.Table:
    outside = nft.quote(gateway.link)
    own = next((address.ip for address in gateway.addresses if address.version == 4), None)
    associated = [f"{floating_ip.address} . {floating_ip.fixed}" for floating_ip in router.floating]
    return (
        nft.chain(
            "public_source",
            nft.format_map(
                "snat to ip saddr map", {floating_ip.fixed: floating_ip.address for floating_ip in router.floating}
            ),
            f"snat to {own}" if own and router.snat else "",
        ),
        nft.hook(
            "prerouting",
            nft.format_map(
                "dnat to ip daddr map", {floating_ip.address: floating_ip.fixed for floating_ip in router.floating}
            ),
            kind="nat",
            priority=-100,
        ),
        nft.hook(
            "postrouting",
            f"oifname {outside} goto public_source",
            f"iifname != {outside} ct status dnat goto public_source",  # so that the reply comes through the router
            f"ip saddr {LOOPBACK} snat to {HOST}",
            kind="nat",
            priority=100,
        ),
        nft.hook("prerouting", f"iifname != {outside} jump from_inside", priority=-300),
        nft.chain("from_inside", f"ip saddr {LOOPBACK} drop", f"ip daddr {LOOPBACK} drop"),
        nft.hook(
            "forward",
            nft.format_match("ct original ip daddr . ct reply ip saddr", associated, "accept"),
            "ct status dnat drop",  # a connection to a floating IP that leads elsewhere now
            f"iifname {outside} ct state new,invalid drop" if router.snat else "",
        ),
    )
