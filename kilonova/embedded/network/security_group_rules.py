"""The values of a security group rule: their field types, checks and stored form."""

from __future__ import annotations

import ipaddress
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors
from kilonova.http import string_formats
from kilonova.http.fields import Converted, Enum, Raw

# IANA protocol numbers by Neutron's protocol names.
PROTOCOLS: Final = {
    "ah": 51, "dccp": 33, "egp": 8, "esp": 50, "gre": 47, "hopopt": 0, "icmp": 1, "icmpv6": 58, "igmp": 2, "ip": 0,
    "ipip": 4, "ipv6-encap": 41, "ipv6-frag": 44, "ipv6-icmp": 58, "ipv6-nonxt": 59, "ipv6-opts": 60, "ipv6-route": 43,
    "ospf": 89, "pgm": 113, "rsvp": 46, "sctp": 132, "tcp": 6, "udp": 17, "udplite": 136, "vrrp": 112,
}  # fmt: skip
ICMP: Final = frozenset((1, 58))
_WITH_PORTS: Final = frozenset((6, 17, 33, 132, 136))
_ONLY_IPV6: Final = frozenset(number for name, number in PROTOCOLS.items() if name.startswith("ipv6-"))
_REMOTES: Final = ("remote_ip_prefix", "remote_group_id", "remote_address_group_id")
_ALL_PORTS: Final = (1, 65535)


def get_protocol_number(protocol: str | None) -> int | None:
    """Return the IANA number of a rule's protocol, or None if the rule matches any protocol."""
    if protocol is None:
        return None
    return (int(protocol) if protocol.isdecimal() else PROTOCOLS[protocol]) or None


def check(rule: Row) -> None:
    """Raise Neutron's error for values of a new rule that contradict each other."""
    if sum(rule[name] is not None for name in _REMOTES) > 1:
        raise errors.SecurityGroupMultipleRemoteEntites
    prefix = rule["remote_ip_prefix"]
    if prefix is not None and f"IPv{ipaddress.ip_interface(prefix).version}" != rule["ethertype"]:
        raise errors.SecurityGroupRuleParameterConflict(ethertype=rule["ethertype"], cidr=prefix)
    if get_protocol_number(rule["protocol"]) in _ONLY_IPV6 and rule["ethertype"] == "IPv4":
        raise errors.SecurityGroupEthertypeConflictWithProtocol(protocol=rule["protocol"])
    if (rule["port_range_min"], rule["port_range_max"]) != (None, None):
        _check_ports(rule["protocol"], rule["port_range_min"], rule["port_range_max"])


def _check_ports(protocol: str | None, low: int | None, high: int | None) -> None:
    number = get_protocol_number(protocol)
    if protocol is None:
        raise errors.SecurityGroupProtocolRequiredWithPorts
    if number in ICMP:
        if max(low or 0, high or 0) > 255:
            raise errors.SecurityGroupInvalidIcmpValue(part="type" if (low or 0) > 255 else "code")
        if low is None:
            raise errors.SecurityGroupMissingIcmpType
    elif number not in _WITH_PORTS:
        raise errors.SecurityGroupInvalidProtocolForPort(protocol=protocol)
    elif 0 in (low, high):
        raise errors.SecurityGroupInvalidPortValue(port=0)
    elif low is None or high is None or low > high:
        raise errors.SecurityGroupInvalidPortRange


def normalize(rule: Row) -> None:
    """Give a new rule the form in which Neutron stores it: no range for all ports, and one name for ICMP in IPv6."""
    if (rule["port_range_min"], rule["port_range_max"]) == _ALL_PORTS:
        rule |= {"port_range_min": None, "port_range_max": None}
    if rule["ethertype"] == "IPv6" and get_protocol_number(rule["protocol"]) in ICMP:
        rule["protocol"] = "58" if rule["protocol"].isdecimal() else "ipv6-icmp"


def build_key(rule: Row) -> tuple[object, ...]:
    """Return what two rules of a group must not have in common."""
    prefix, *groups = (rule[name] for name in _REMOTES)
    own = (rule[name] for name in ("direction", "ethertype", "port_range_min", "port_range_max"))
    return *own, get_protocol_number(rule["protocol"]), None if prefix in ("0.0.0.0/0", "::/0") else prefix, *groups


def _parse_port(value: int | str) -> int:
    if not (str(value).isascii() and str(value).isdecimal() and int(value) <= _ALL_PORTS[1]):
        raise errors.SecurityGroupInvalidPortValue(port=value)
    return int(value)


def _is_protocol(text: str) -> bool:
    name = text.lower()
    return (
        name in PROTOCOLS
        or name == "any"
        or (name.isascii() and name.isdecimal() and len(name) <= 4 and int(name) <= 255)
    )


string_formats.register("ip-protocol", _is_protocol, "It is not the name or number of an IP protocol.")
PROTOCOL: Final = Converted(
    Raw({"type": ["string", "integer", "null"], "format": "ip-protocol", "minimum": 0, "maximum": 255}),
    lambda value: None if str(value).lower() == "any" else str(value).lower(),
)
ETHERTYPE: Final = Converted(Enum("IPv4", "IPv6", "ipv4", "ipv6", "IPV4", "IPV6"), lambda value: f"IPv{value[-1]}")
PORT_NUMBER: Final = Converted(Raw({"type": ["integer", "string", "null"], "maxLength": 20}), _parse_port)
