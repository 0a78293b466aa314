"""The rules of the server group policies affinity and anti-affinity. Soft policies are left to the weighers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.core.errors import Conflict

AFFINITY: Final = "affinity"
ANTI_AFFINITY: Final = "anti-affinity"

FULL: Final = "it has {} of at most {} members of the group"
ELSEWHERE: Final = "the members of the group are on {}"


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
