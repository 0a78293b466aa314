"""Translation of nova-network style security group rules to Neutron's format.

A rule allows traffic of one protocol, either from a range of addresses or from the members of a security group. A rule
with a source group may also allow all protocols.
"""

from __future__ import annotations

import ipaddress
from typing import Any, Final

from kilonova.core.errors import Invalid

_DEFAULT_CIDR: Final = "0.0.0.0/0"
_ICMP: Final = "icmp"
_PORT_RANGES: Final = {"tcp": (1, 65535), "udp": (1, 65535), _ICMP: (-1, 255)}
"""The valid port range of each protocol. For ICMP it applies to type and code, and -1 means all."""


class RuleIncomplete(Invalid):
    """A rule without a source group lacks its protocol or ports."""

    code = "security_group_rule_incomplete"
    message = "Not enough parameters for a rule. It needs ip_protocol, from_port and to_port, or a group_id."


class ProtocolInvalid(Invalid):
    """The rule's protocol is not tcp, udp or icmp."""

    code, message = "ip_protocol_invalid", "Invalid ip_protocol {protocol}. It must be tcp, udp or icmp."


class PortsInvalid(Invalid):
    """The rule's ports, or ICMP type and code, are out of range or in the wrong order."""

    code, message = "port_range_invalid", "Invalid port range {low}:{high} for {protocol}. It must be within {limits}."


class CidrInvalid(Invalid):
    """The rule's CIDR is malformed, or is a nonzero address with /0, which would admit everyone by mistake."""

    code, message = "cidr_invalid", "Invalid cidr {cidr}. Examples: 192.0.2.0/24, or 0.0.0.0/0 for everybody."


def to_neutron_rule(
    protocol: str | None, low: int | None, high: int | None, *, cidr: str | None, source: str | None
) -> dict[str, Any]:
    """Convert a nova-network style rule to the attributes of a Neutron security group rule.

    low, high: the port range, or ICMP type and code.
    cidr: the source addresses; all by default.
    source: the id of a source security group, used instead of `cidr`.
    Raises RuleIncomplete, ProtocolInvalid, PortsInvalid and CidrInvalid.
    """
    if source is not None and low is None and high is None:
        attributes = {"protocol": _parse_protocol(protocol)} if protocol else {}
    elif not protocol or low is None or high is None:
        raise RuleIncomplete
    else:
        attributes = _parse_ports(_parse_protocol(protocol), low, high)
    return attributes | ({"ethertype": "IPv4", "remote_group_id": source} if source is not None else _parse_cidr(cidr))


def _parse_protocol(given: str) -> str:
    if given.lower() not in _PORT_RANGES:
        raise ProtocolInvalid(protocol=given)
    return given.lower()


def _parse_ports(protocol: str, low: int, high: int) -> dict[str, Any]:
    least, most = _PORT_RANGES[protocol]
    if not (least <= low <= most and least <= high <= most) or (protocol != _ICMP and low > high):
        raise PortsInvalid(low=low, high=high, protocol=protocol, limits=f"{least}:{most}")
    bounds = {"port_range_min": low, "port_range_max": high}
    return {"protocol": protocol} | {key: value for key, value in bounds.items() if value != -1}


def _parse_cidr(cidr: str | None) -> dict[str, str]:
    """Validate a CIDR and return the rule's ethertype and remote_ip_prefix.

    The CIDR is not normalized, even with host bits set (192.0.2.7/24), because clients compare it.
    """
    given = cidr or _DEFAULT_CIDR
    try:
        interface = ipaddress.ip_interface(given)
    except ValueError:
        raise CidrInvalid(cidr=cidr) from None
    if interface.network.prefixlen == 0 and int(interface.ip):
        raise CidrInvalid(cidr=cidr)
    return {"ethertype": f"IPv{interface.version}", "remote_ip_prefix": given}
