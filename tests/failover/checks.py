"""The rules that a history must keep. Each check yields a line for each violation."""

from collections import Counter
from itertools import accumulate

QUOTA = 10
"""The servers that the users' project may have."""
SLOTS = 4
"""The users' servers for whose local disks a host has room."""
FENCED_AFTER = 45.0
"""Seconds for which a fenced host must have been unreachable: `service_down_time`, less the age of its heartbeat."""
_BEFORE_HEALTH_CHECK = 10.0  # seconds for which the load balancer still uses a machine that has failed


def check_operations(history):
    """Every accepted operation has completed or has failed visibly, and no acknowledged change is lost."""
    deleting = _find_deletions(history)
    for one in history.operations:
        if not one.outcome:
            yield f"{one.kind} of {one.server} ({one.request_id}) has neither completed nor failed"
        elif one.kind == "create" and one.server not in deleting and one.server not in history.servers:
            yield f"{one.server} has vanished"
        elif one.kind == "delete" and one.outcome == "completed" and one.server in history.servers:
            yield f"{one.server} is back after its deletion"


def check_leftovers(history):
    """Nothing is stuck or leaked."""
    yield from history.leftovers


def check_quota(history):
    """The project never had more servers than its quota. Each counts while it certainly existed."""
    deleting, changes = _find_deletions(history), []
    for one in history.operations:
        until = deleting.get(one.server, float("inf"))
        if one.kind == "create" and one.outcome == "completed" and one.ended < until:
            changes += [(one.ended, 1), (until, -1)]
    if (most := max(accumulate(change for _, change in sorted(changes)), default=0)) > QUOTA:
        yield f"{most} servers existed with a quota of {QUOTA}"


def check_capacity(history):
    """No host ran more servers than it has room for."""
    for placements in _list_placements(history):
        counts = {host: len(found.difference(history.on_volumes)) for host, found in placements.items()}
        yield from (f"{host} ran {count} servers with local disks" for host, count in counts.items() if count > SLOTS)


def check_groups(history):
    """The running members of groups kept their policies."""
    for placements in _list_placements(history):
        members = Counter((history.groups.get(one), host) for host, found in placements.items() for one in found)
        for (policy, host), count in members.items():
            if policy == "anti-affinity" and count > 1:
                yield f"{host} ran {count} members of the anti-affinity group"
        if len(hosts := sorted(host for policy, host in members if policy == "affinity")) > 1:
            yield f"the affinity group ran on {hosts}"


def check_single_guests(history):
    """No server ran on two hosts."""
    for placements in history.placements:
        counts = Counter(server for found in placements.servers.values() for server in found)
        yield from (f"{server} ran on {count} hosts" for server, count in counts.items() if count > 1)


def check_fencing(history):
    """No reachable host was fenced."""
    for one in history.fencings:
        if one.cut_off < FENCED_AFTER:
            yield f"{one.host} was fenced after {one.cut_off:.0f} s without network"


def check_responses(history):
    """Clients got a result or 503. Only a failing machine of the API may lose a request."""
    losses = [(one.began, one.ended + _BEFORE_HEALTH_CHECK) for one in history.outages if one.loses_requests]
    for one in history.exchanges:
        is_lost = one.status == 0 and not any(one.sent <= end and one.ended >= start for start, end in losses)
        if is_lost or (one.status >= 500 and one.status != 503):
            yield f"{one.method} {one.path} got {one.status or 'no response'} ({one.request_id}): {one.text}"


def check_resumption(history):
    """Work resumed after each fault, and every process is ready without a restart."""
    yield from (f"work did not resume after: {one.name}" for one in history.outages if one.work is None)
    yield from history.unready


CHECKS = (
    check_operations, check_leftovers, check_quota, check_capacity, check_groups, check_single_guests, check_fencing,
    check_responses, check_resumption,
)  # fmt: skip


def find_violations(history):
    """Return the distinct violations by the name of their check."""
    found = {check.__name__.removeprefix("check_"): list(dict.fromkeys(check(history))) for check in CHECKS}
    return {name: lines for name, lines in found.items() if lines}


def _find_deletions(history):
    """Return when each server's deletion was first requested."""
    return {one.server: one.sent for one in reversed(history.operations) if one.kind == "delete"}


def _list_placements(history):
    """Yield the users' running servers by host. A deleted one needs no room, though its host may not know it yet."""
    deleting = _find_deletions(history)
    known = {one.server for one in history.operations}
    for placements in history.placements:
        counted = {server for server in known if placements.time < deleting.get(server, float("inf"))}
        yield {host: counted.intersection(found) for host, found in placements.servers.items()}
