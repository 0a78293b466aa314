"""The hosts that a request must join or avoid, which the limit on allocation candidates must not hide.

A request with a server group, or with a hint that names other servers, gets the result that it would get with all hosts
of the cloud, except that the weighers choose among fewer:

- The limit is raised by the number of hosts to avoid, so that they cannot use it up.
- Hosts to join that lie beyond the limit are queried one by one.
- If that leaves too few hosts, the decision is repeated without a limit.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.group_policy import AFFINITY
from kilonova.db.queries.host_states import HostRow
from kilonova.scheduler.filters.other_servers_filter import DIFFERENT_HOST_HINT, SAME_HOST_HINT
from kilonova.scheduler.request import Request

RELATING_HINTS = ("group", SAME_HOST_HINT, DIFFERENT_HOST_HINT)
"""Scheduler hints that relate a server to other servers."""


@dataclass(frozen=True, slots=True)
class RelatedHosts:
    """The names of the hosts that a request requires or prefers (`joined`), and of those it keeps away from.

    only_joined: the request accepts no host but those in `joined`.
    """

    joined: frozenset[str]
    avoided: frozenset[str]
    only_joined: bool

    def are_enough(self, passing: Collection[str], needed: int) -> bool:
        """Return whether the hosts that passed the filters make those beyond the limit unnecessary.

        needed: the number of servers and alternates.
        """
        if self.joined and self.joined.isdisjoint(passing):
            return False
        return self.only_joined or sum(host not in self.avoided for host in passing) >= needed


def find_related_hosts(request: Request, targets: Sequence[HostRow]) -> RelatedHosts | None:
    """Return the hosts that a request joins and avoids; None if it has no group, relating hint or choice of targets.

    targets: the compute nodes that match the request's destination.
    """
    spec, group = request.spec, request.group
    if not (spec.group or targets or any(hint in spec.scheduler_hints for hint in RELATING_HINTS)):
        return None
    required, avoided = _get_hinted_hosts(request, SAME_HOST_HINT), _get_hinted_hosts(request, DIFFERENT_HOST_HINT)
    preferred: set[str] = set()
    if group is not None:
        {AFFINITY: required, "soft-affinity": preferred}.get(group.policy, avoided).update(group.hosts)
    required.update(row.host for row in targets)
    ignored = set(spec.ignore_hosts)
    return RelatedHosts(frozenset((required | preferred) - ignored), frozenset(avoided), bool(required - ignored))


def _get_hinted_hosts(request: Request, hint: str) -> set[str]:
    servers = request.spec.scheduler_hints.get(hint, ())
    return {request.hosts_of[server] for server in servers if server in request.hosts_of}
