"""ServerGroupAffinityFilter: passes hosts that have a member of the group, or all if no member is placed yet."""

from __future__ import annotations

from kilonova.core.scheduling.group_policy import AFFINITY, ELSEWHERE, MOVING, find_uncertain_hosts
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail


def _prepare(request: Request) -> Check | None:
    group = request.group
    if group is None or group.policy != AFFINITY:
        return None
    others = [(server, host) for server, host in group.placed if server != request.server]
    if not others:  # the only member may move anywhere
        return None
    uncertain = find_uncertain_hosts(AFFINITY, others) - group.hosts_of(request.server)
    elsewhere = fail(ELSEWHERE, ", ".join(sorted(group.count)))

    def check(state: HostState) -> Verdict:
        if state.host in uncertain:
            return fail(MOVING)
        return PASS if state.host in group.count else elsewhere

    return check


FILTER = Filter("ServerGroupAffinityFilter", _prepare, once=False)
