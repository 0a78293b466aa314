"""The rules of the server group policies affinity and anti-affinity. Soft policies are left to the weighers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from kilonova.core.errors import Conflict

AFFINITY: Final = "affinity"
ANTI_AFFINITY: Final = "anti-affinity"

FULL: Final = "it has {} of at most {} members of the group"
ELSEWHERE: Final = "the members of the group are on {}"
MOVING: Final = "a member of the group has an unfinished or unconfirmed migration, and may not stay on this host"


class HostRefused(Conflict):
    """The policy of a server group forbids placing a member on a host."""

    code = "group_policy"
    message = "The policy {policy} of server group {group} forbids host {host}: {reason}."


def objection(policy: str, most: int, others: Sequence[str], host: str) -> str:
    """Return why a server group's policy forbids placing a member on a host; an empty string if it is allowed.

    most: maximum number of members per host for anti-affinity.
    others: the host of each other member.
    """
    if policy == ANTI_AFFINITY and others.count(host) >= most:
        return FULL.format(others.count(host), most)
    if policy == AFFINITY and others and host not in others:
        return ELSEWHERE.format(", ".join(sorted(set(others))))
    return ""


def find_uncertain_hosts(policy: str, others: Collection[tuple[str, str]]) -> set[str]:
    """Return the hosts that an affinity group may leave, because all its members there have a second host.

    Such a member can end on either host, so a server that joined it could be left alone.

    others: the (member, host) pairs of the other members.
    """
    if policy != AFFINITY:
        return set()
    counts = Counter(member for member, _ in others)
    return {host for _, host in others} - {host for member, host in others if counts[member] == 1}
