"""ServerGroupAntiAffinityFilter: a host has at most `max_server_per_host` members of the server group (default: 1)."""

from __future__ import annotations

from kilonova.core.scheduling.group_policy import ANTI_AFFINITY, FULL
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail


def _prepare(request: Request) -> Check | None:
    group = request.group
    if group is None or group.policy != ANTI_AFFINITY:
        return None
    count, limit = group.count, group.max_server_per_host
    own_hosts = group.hosts_of(request.server)
    if not count and limit > 0:
        return None

    def check(state: HostState) -> Verdict:
        host = state.row.host
        members = count.get(host, 0)
        if members < limit or host in own_hosts:
            return PASS
        return fail(FULL, members, limit)

    return check


FILTER = Filter("ServerGroupAntiAffinityFilter", _prepare, once=False)
