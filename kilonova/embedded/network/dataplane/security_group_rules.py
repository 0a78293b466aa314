"""Translation of security groups into nftables chains that accept the packets a group allows.

Every packet is checked, not only the first of a connection. A reply passes if a rule allows the opposite packet, so a
connection is cut in both directions as soon as its rule is deleted.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kilonova.embedded.network.dataplane import nft
from kilonova.embedded.network.dataplane.model import Group, Port, Prefix, Rule
from kilonova.embedded.network.security_group_rules import ICMP

_MAX_RANGES_PER_RULE: Final = 200
_ICMP_BY_VERSION: Final = {4: ("icmp", 1), 6: ("icmpv6", 58)}


def build_chains(ports: Iterable[Port], *, tracked: bool) -> list[nft.Chain]:
    """Return the nftables chains for the security groups of the given ports.

    tracked: whether the table has connection tracking, which is needed to recognize replies.
    """
    groups = {group.id: group for port in ports for group in port.groups}
    remote = {(rule.remote_group, rule.version): rule for group in groups.values() for rule in group.rules}
    members = [
        _build_members_chain(rule, ingress)
        for rule in remote.values()
        if rule.remote_group
        for ingress in (True, False)
    ]
    return members + [
        nft.chain(_format_chain_name(group, ingress), *_build_rules(group, ingress, tracked and group.stateful))
        for group in groups.values()
        for ingress in (True, False)
    ]


def build_jump_rules(ports: Iterable[Port], *, ingress: bool) -> list[str]:
    """Return nftables rules that jump to the ports' security group chains and drop all other packets."""
    return [*(f"jump {_format_chain_name(group, ingress)}" for port in ports for group in port.groups), "drop"]


def _format_chain_name(group: Group, ingress: bool) -> str:
    return f"{'ingress' if ingress else 'egress'}_{group.id}"


def _build_rules(group: Group, ingress: bool, stateful: bool) -> list[str]:
    allowed = [_build_accept_rule(rule, ingress) for rule in group.rules if rule.ingress == ingress]
    if not stateful:
        return allowed
    replies = [
        f"ct direction reply {_build_accept_rule(rule, ingress)}" for rule in group.rules if rule.ingress != ingress
    ]
    # A packet of another protocol that looks like a reply may also start a new exchange.
    return ["ct state related accept", *replies, "ct direction reply meta l4proto tcp return", *allowed]


def _build_members_chain(rule: Rule, ingress: bool) -> nft.Chain:
    """Return the chain that accepts the members of a remote group, shared by all rules that refer to it.

    The addresses are split over several rules, so that each rule fits into one nftables transaction.
    """
    members = rule.remote or ()
    parts = (members[at : at + _MAX_RANGES_PER_RULE] for at in range(0, len(members), _MAX_RANGES_PER_RULE))
    return nft.chain(
        _format_members_chain_name(rule, ingress), *(_accept_peers(rule.version, part, ingress) for part in parts)
    )


def _format_members_chain_name(rule: Rule, ingress: bool) -> str:
    return f"{'senders' if ingress else 'receivers'}{rule.version}_{rule.remote_group}"


def _accept_peers(version: int, peers: Iterable[Prefix], ingress: bool) -> str:
    return f"{nft.IP[version]} {'saddr' if ingress else 'daddr'} {nft.format_ranges(peers)} accept"


def _build_accept_rule(rule: Rule, ingress: bool) -> str:
    """Return the nftables rule for a security group rule; in the opposite direction it accepts the replies."""
    if rule.remote_group:
        verdict = f"jump {_format_members_chain_name(rule, ingress)}"
    else:
        verdict = _accept_peers(rule.version, rule.remote, ingress) if rule.remote else "accept"
    transport = _match_transport(rule, reply=rule.ingress != ingress)
    return " ".join((f"meta protocol {nft.IP[rule.version]}", *transport, verdict))


def _match_transport(rule: Rule, reply: bool) -> list[str]:
    if rule.protocol is None:
        return []
    if rule.protocol in ICMP:  # as in Neutron, `icmp` in a rule for IPv6 means ICMPv6
        header, number = _ICMP_BY_VERSION[rule.version]
        icmp_fields = {} if reply else {"type": rule.low, "code": rule.high}
        return [
            f"meta l4proto {number}",
            *(f"{header} {key} {value:d}" for key, value in icmp_fields.items() if value is not None),
        ]
    tests = [f"meta l4proto {rule.protocol:d}"]
    if rule.low is not None:
        ports = f"{rule.low:d}" if rule.low == rule.high else f"{rule.low:d}-{rule.high:d}"
        tests.append(f"th {'sport' if reply else 'dport'} {ports}")
    return tests
