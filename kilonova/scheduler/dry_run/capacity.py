"""Capacity estimate: counts how many more servers of a request fit, by filling each host in memory.

Free amounts come from Placement's allocation candidates. Filters that depend on a host's load (`once=False`) run again
before each simulated server. The number of I/O operations is not increased, because builds and resizes are a temporary
load. Hosts that share a resource provider are filled one after the other: the total is correct, but the first of these
hosts gets all of the shared capacity.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from msgspec.structs import replace as changed

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.humanize import format_count
from kilonova.core.scheduling.capacity import Capacity, HostGroupCapacity, LimitingFactor
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.group_policy import AFFINITY, ANTI_AFFINITY
from kilonova.scheduler.candidate_hosts import find_candidate_hosts
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.dry_run.simulation import DryRunPlacement, get_amounts
from kilonova.scheduler.host_state import HostActivity, HostState, consume
from kilonova.scheduler.pipeline_components import Pipeline
from kilonova.scheduler.pipeline_stages import build_no_valid_host, restrict_to_named_hosts, run_filters
from kilonova.scheduler.plugins import Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.settings import ALL_CANDIDATES
from kilonova.scheduler.topology import requested_hardware

_PLACEHOLDER_SERVER: Final = "a server to come"  # shown in log lines instead of a server uuid


@dataclass(frozen=True, slots=True)
class _HostCapacity:
    """The number of servers that fit on a host, and the resource class or filter that limits this number."""

    state: HostState
    fits: int
    limit: str


def remove_candidate_limit(request: Request) -> Request:
    """Return the request for a hypothetical server, with no limit on the number of allocation candidates."""
    return replace(
        request, settings=replace(request.settings, max_placement_results=ALL_CANDIDATES), server=_PLACEHOLDER_SERVER
    )


def measure(live: Pipeline, request: Request, activity: HostActivity) -> Capacity:
    """Return how many more servers with this request spec fit in the cloud. Nothing is claimed.

    live: the scheduler's real pipeline of filters and weighers.
    """
    placement = DryRunPlacement(live.client)
    request = remove_candidate_limit(request)
    trace = Trace(None, (_PLACEHOLDER_SERVER,), request.spec)
    try:
        request, _, states = find_candidate_hosts(replace(live, client=placement), request, activity, trace)
        passing, forced = restrict_to_named_hosts(request, states, list(range(len(states))), trace)
        filters: Sequence[Filter] = () if forced else live.filters
        passing = run_filters(filters, request, states, passing, trace)
        if not passing:
            raise build_no_valid_host(trace, 1, 0)
    except NoValidHost as error:
        cause = str(error.details.get("cause") or error.details["reason"]).rstrip(".")
        explanation = str(error.details.get("explanation") or error.text)
        return Capacity(0, 0, explanation=explanation, answer=f"None fits: {cause}.")
    requests = _group_requests_by_root(placement)
    load_filters = [row for row in filters if not row.once]
    hosts = [
        _fill_host(states[index], requests.get(states[index].uuid, ()), placement, load_filters, request)
        for index in passing
    ]
    if request.group is not None and request.group.policy == AFFINITY:  # all members share one host
        hosts = [max(hosts, key=lambda row: row.fits)]
    return _sum_capacity(hosts, request.settings.default_availability_zone)


def _group_requests_by_root(placement: DryRunPlacement) -> Mapping[str, list[dict[str, Any]]]:
    by_root: dict[str, list[dict[str, Any]]] = {}
    for response in placement.responses:
        for raw in response.allocation_requests:
            request = json.loads(bytes(raw))
            summaries = response.provider_summaries
            roots = {summaries[uuid].root_provider_uuid or uuid for uuid in request["allocations"]}
            for root in roots:
                by_root.setdefault(root, []).append(request)
    return by_root


def _fill_host(
    state: HostState,
    requests: Sequence[dict[str, Any]],
    placement: DryRunPlacement,
    filters: Sequence[Filter],
    request: Request,
) -> _HostCapacity:
    """Place simulated servers on the host until it is full, using each of its allocation requests in turn."""
    fits, limit, io_ops, hardware = 0, "", state.num_io_ops, requested_hardware(request.spec, request.settings)
    checks = [(row.name, check) for row in filters if (check := row.prepare(request)) is not None]
    free_slots = _count_free_group_slots(request, state.host)
    for allocation_request in requests:
        requested = get_amounts(allocation_request)
        if not checks and free_slots is None:  # only resources count, so one division gives the result
            fits += placement.take_all(requested)
        while not (exhausted := placement.find_exhausted(requested)):
            rejecting_filter = next((name for name, check in checks if not check(state).passed), "")
            if rejecting_filter or fits == free_slots:
                return _HostCapacity(state, fits, rejecting_filter or ANTI_AFFINITY)
            placement.take(requested)
            state = changed(consume(state, request.spec.flavor, hardware), num_io_ops=io_ops)
            fits += 1
        limit = exhausted[0]
    return _HostCapacity(state, fits, limit)


def _count_free_group_slots(request: Request, host: str) -> int | None:
    """Return how many more server group members anti-affinity allows on a host; None for any other policy."""
    group = request.group
    if group is None or group.policy != ANTI_AFFINITY:
        return None
    return max(0, group.max_server_per_host - group.count.get(host, 0))


def _sum_capacity(hosts: Sequence[_HostCapacity], default_zone: str) -> Capacity:
    zones: dict[str, list[_HostCapacity]] = {}
    aggregates: dict[str, list[_HostCapacity]] = {}
    for row in hosts:
        zone = min(row.state.metadata("availability_zone"), default=default_zone)
        zones.setdefault(zone, []).append(row)
        for aggregate in row.state.aggregates:
            aggregates.setdefault(aggregate.name, []).append(row)
    limits = Counter(row.limit for row in hosts)
    fits, with_room = sum(row.fits for row in hosts), sum(row.fits > 0 for row in hosts)
    room = f"There is room for {format_count(fits, 'more server')} on {format_count(with_room, 'host')}."
    return Capacity(
        fits=fits,
        hosts=with_room,
        answer=room if fits else f"None fits: the limit is {', '.join(limits)}.",
        zones=_build_shares(zones),
        aggregates=_build_shares(aggregates),
        limits=tuple(LimitingFactor(name, count) for name, count in limits.most_common()),
    )


def _build_shares(parts: Mapping[str, Iterable[_HostCapacity]]) -> tuple[HostGroupCapacity, ...]:
    shares = []
    for name, rows in sorted(parts.items()):
        rows = list(rows)
        commonest = Counter(row.limit for row in rows).most_common(1)[0][0]
        shares.append(
            HostGroupCapacity(name, sum(row.fits > 0 for row in rows), sum(row.fits for row in rows), commonest)
        )
    return tuple(shares)
