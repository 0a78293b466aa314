"""The command line of a network's dnsmasq, which serves DHCP, DHCPv6 and router advertisements.

The command line holds the whole configuration, and leases are not stored. The rootless namespace's supervisor restarts
dnsmasq when the command line changes, so a freed address can be reused at once.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from kilonova.embedded.network.addresses import AUTOMATIC_MODES
from kilonova.embedded.network.dataplane.device_names import SERVICE_DEVICE, SERVICE_IPV4
from kilonova.embedded.network.dataplane.model import Network, Port, Subnet
from kilonova.rootless import uplink

LOG = logging.getLogger(__name__)

_BASE_ARGS: Final = (
    "dnsmasq",
    "--no-daemon",  # otherwise it changes its groups, which a user namespace forbids
    "--conf-file=/dev/null",
    "--log-facility=/dev/null",  # it writes to its standard error as well
    "--port=0",
    "--no-hosts",
    "--no-resolv",
    "--no-ping",
    "--leasefile-ro",
    "--dhcp-authoritative",
    "--dhcp-ignore-clid",
    "--dhcp-ignore-names",
    "--dhcp-ignore=tag:!known",
    "--quiet-dhcp",
    "--quiet-dhcp6",
    "--quiet-ra",
    f"--interface={SERVICE_DEVICE}",
)
_LEASE: Final = "24h"
_ON_LINK: Final = "0.0.0.0"
_MAX_ROUTES: Final = 22  # more may not fit into a 576-byte DHCP response
_IPV6_MODES: Final = {"slaac": "ra-only", "dhcpv6-stateless": "ra-stateless"}

_OCTET: Final = r"(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)"
_ADDRESS: Final = rf"{_OCTET}(\.{_OCTET}){{3}}"
_ADDRESSES: Final = rf"{_ADDRESS}(,{_ADDRESS}){{0,9}}"
_DOMAIN: Final = r"[A-Za-z][\w-]{0,40}(\.\w[\w-]{0,40}){0,4}"
_TEXT: Final = r"[\w./:@=+?&%-]{1,127}"
_EXTRA_OPTIONS: Final = (
    (3, "router", _ADDRESSES),
    (6, "dns-server", _ADDRESSES),
    (15, "domain-name", _DOMAIN),
    (26, "mtu", r"[1-9]\d{1,3}"),
    (42, "ntp-server", _ADDRESSES),
    (66, "tftp-server", _TEXT),
    (67, "bootfile-name", _TEXT),
    (119, "domain-search", rf"(?=.{{,200}}$){_DOMAIN}(,{_DOMAIN}){{0,53}}"),  # these fit into 255 bytes
    (150, "tftp-server-address", _ADDRESSES),
)
"""The supported `extra_dhcp_opts` and their value patterns. An invalid value could stop a shared network's dnsmasq."""


def build_command(network: Network) -> list[str] | None:
    """Return a network's dnsmasq command line, or None if it has no ports or no subnet needs DHCP.

    IPv6 subnets larger than a /64 are skipped, because dnsmasq cannot serve them.
    """
    served = [
        candidate
        for candidate in network.subnets
        if candidate.dhcp and (candidate.prefix.version == 4 or candidate.prefix.prefixlen >= 64)
    ]
    if not served or not network.ports:
        return None
    line = [*_BASE_ARGS, f"--dhcp-option-force=option:mtu,{network.mtu}"]
    for number, subnet in enumerate(served):
        line += (
            _build_ipv4_args(network, subnet, f"s{number}")
            if subnet.prefix.version == 4
            else _build_ipv6_args(subnet, f"s{number}")
        )
    if ipv6 := [subnet for subnet in served if subnet.prefix.version == 6]:
        lifetime = 9000 if any(subnet.gateway_mac for subnet in ipv6) else 0  # of the default route, in seconds
        line += ["--enable-ra", f"--ra-param={SERVICE_DEVICE},mtu:{network.mtu},60,{lifetime}"]
    return line + [argument for port in network.ports for argument in _build_port_args(port, served)]


def _build_ipv4_args(network: Network, subnet: Subnet, tag: str) -> Iterator[str]:
    first, option = subnet.prefix.network_address, f"--dhcp-option=tag:{tag},option:"
    yield f"--shared-network={SERVICE_DEVICE},{first}"
    yield f"--dhcp-range=set:{tag},{first},static,{subnet.prefix.netmask},{subnet.prefix.broadcast_address},{_LEASE}"
    yield f"{option}router" + (f",{subnet.gateway}" if subnet.gateway else "")
    named = [
        f",{server}" for server in subnet.name_servers if not server.is_unspecified
    ]  # as in Neutron, 0.0.0.0 means none
    yield f"{option}dns-server" + ("".join(named) if subnet.name_servers else f",{uplink.NAME_SERVER}")
    routes = {f"{SERVICE_IPV4}/32": _ON_LINK} | ({"0.0.0.0/0": str(subnet.gateway)} if subnet.gateway else {})
    routes |= {str(route.destination): str(route.nexthop) for route in subnet.routes}
    for other in network.subnets:
        if other != subnet and other.prefix.version == 4 and len(routes) < _MAX_ROUTES:
            routes.setdefault(str(other.prefix), _ON_LINK)
    yield f"{option}classless-static-route," + ",".join(f"{to},{via}" for to, via in routes.items())


def _build_ipv6_args(subnet: Subnet, tag: str) -> Iterator[str]:
    mode = _IPV6_MODES.get(subnet.mode or "", "static")
    yield f"--dhcp-range=set:{tag},{subnet.prefix.network_address},{mode},{subnet.prefix.prefixlen},{_LEASE}"
    if named := [f"[{server.exploded}]" for server in subnet.name_servers if not server.is_unspecified]:
        yield f"--dhcp-option=tag:{tag},option6:dns-server,{','.join(named)}"


def _build_port_args(port: Port, served: list[Subnet]) -> Iterator[str]:
    """Yield the dnsmasq arguments for a port: its first address of each IP version, and its DHCP options."""
    leased = [subnet.prefix for subnet in served if subnet.mode not in AUTOMATIC_MODES]
    first = {
        address.version: address for address in reversed(port.addresses) if any(address in prefix for prefix in leased)
    }
    addresses = "".join(
        f",{address}" if version == 4 else f",[{address}]" for version, address in sorted(first.items())
    )
    yield f"--dhcp-host={port.mac},set:{port.id}{addresses}"
    options = dict(port.dhcp_options)
    for number, name, pattern in _EXTRA_OPTIONS:
        key = name if name in options else str(number)
        value = options.get(key, "").replace(", ", ",")
        if name == "domain-search":  # dnsmasq passes names with capitals to libidn2, and exits if that refuses one
            value = value.lower()
        if re.fullmatch(pattern, value, re.ASCII):
            del options[key]
            yield f"--dhcp-option=tag:{port.id},option:{name},{value}"
    for key, value in options.items():
        _warn_once(port.id, key, value)


@lru_cache(1024)
def _warn_once(port: str, name: str, value: str) -> None:
    LOG.warning("Guests do not get the DHCP option %r = %r of port %s: it is not supported", name, value, port)
