"""Rules of security groups as nova-network had them, translated to the form of the network service.

A rule allows traffic of a protocol from a range of addresses or from the members of a group. From a group, it may allow
all traffic.
"""

from __future__ import annotations

import ipaddress
from typing import Any, Final

from kilonova.core.errors import Invalid

_EVERYWHERE: Final = "0.0.0.0/0"
_ICMP: Final = "icmp"
_LIMITS: Final = {"tcp": (1, 65535), "udp": (1, 65535), _ICMP: (-1, 255)}
"""The smallest and the largest port, or type and code of ICMP, where -1 stands for all."""


class RuleIncomplete(Invalid):
    """Without a group as its source, a rule needs a protocol and ports."""

    code = "security_group_rule_incomplete"
    message = "Not enough parameters for a rule. It needs ip_protocol, from_port and to_port, or a group_id."


class ProtocolInvalid(Invalid):
    """Old clients name three protocols only."""

    code, message = "ip_protocol_invalid", "Invalid ip_protocol {protocol}. It must be tcp, udp or icmp."


class PortsInvalid(Invalid):
    """The ports, or type and code of ICMP, are outside the limits or in the wrong order."""

    code, message = "port_range_invalid", "Invalid port range {low}:{high} for {protocol}. It must be within {limits}."


class CidrInvalid(Invalid):
    """The range of addresses cannot be read, or would admit everybody by mistake."""

    code, message = "cidr_invalid", "Invalid cidr {cidr}. Examples: 192.0.2.0/24, or 0.0.0.0/0 for everybody."


def traffic(
    protocol: str | None, low: int | None, high: int | None, *, cidr: str | None, source: str | None
) -> dict[str, Any]:
    """Return the traffic that a rule allows, as attributes of the network service's rule.

    low, high: ports, or type and code of ICMP. cidr: where it comes from, by default everywhere. source: the id of a
    group whose members it comes from instead. Raises RuleIncomplete, ProtocolInvalid, PortsInvalid and CidrInvalid.
    """
    if source is not None and low is None and high is None:
        chosen = {"protocol": _protocol(protocol)} if protocol else {}
    elif not protocol or low is None or high is None:
        raise RuleIncomplete
    else:
        chosen = _ports(_protocol(protocol), low, high)
    return chosen | ({"ethertype": "IPv4", "remote_group_id": source} if source is not None else _range(cidr))


def _protocol(given: str) -> str:
    if given.lower() not in _LIMITS:
        raise ProtocolInvalid(protocol=given)
    return given.lower()


def _ports(protocol: str, low: int, high: int) -> dict[str, Any]:
    least, most = _LIMITS[protocol]
    if not (least <= low <= most and least <= high <= most) or (protocol != _ICMP and low > high):
        raise PortsInvalid(low=low, high=high, protocol=protocol, limits=f"{least}:{most}")
    bounds = {"port_range_min": low, "port_range_max": high}
    return {"protocol": protocol} | {key: value for key, value in bounds.items() if value != -1}


def _range(cidr: str | None) -> dict[str, str]:
    """The range as it was given, because clients compare it; also if it names one of its hosts, as 192.0.2.7/24."""
    given = cidr or _EVERYWHERE
    try:
        found = ipaddress.ip_interface(given)
    except ValueError:
        raise CidrInvalid(cidr=cidr) from None
    if found.network.prefixlen == 0 and int(found.ip):
        raise CidrInvalid(cidr=cidr)
    return {"ethertype": f"IPv{found.version}", "remote_ip_prefix": given}
