"""The first pipeline stages: run request filters, fetch allocation candidates and build host states."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import msgspec

from kilonova.clients.placement import Candidates as Answer
from kilonova.core import clock
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler import group_policies, ranked_hosts
from kilonova.scheduler.candidates import VERSION, Candidates
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.explain.no_candidates import explain_rejection, explain_shortage, omit_ineligible
from kilonova.scheduler.guest_features import pins_all_cpus
from kilonova.scheduler.host_state import HostActivity, HostState, build_states
from kilonova.scheduler.pipeline_components import Pipeline, get_plugin_names
from kilonova.scheduler.pipeline_stages import (
    build_no_valid_host,
    find_target_nodes,
    get_destination_cell,
    get_requested_host,
    pin_destination,
)
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.ranked_hosts import HostList
from kilonova.scheduler.ranked_hosts_cache import HostListCache
from kilonova.scheduler.related_hosts import RelatedHosts, find_related_hosts
from kilonova.scheduler.request import Request
from kilonova.scheduler.resource_request import to_query
from kilonova.scheduler.settings import ALL_CANDIDATES, SchedulerSettings
from kilonova.scheduler.topology import with_devices, with_offers

LOG = logging.getLogger(__name__)

MAX_HOST_QUERIES = 20
"""Maximum number of queries for single hosts in one decision. More would cost as much as one query for all hosts."""


def find_candidate_hosts(
    pipeline: Pipeline, request: Request, activity: HostActivity, trace: Trace, *, all_hosts: bool = False
) -> tuple[Request, Candidates, list[HostState]]:
    """Run the request filters, query Placement and build the state of each candidate host.

    all_hosts: query without a limit if the request has related hosts.

    Returns the request (with an up-to-date snapshot of all hosts), the allocation candidates and the host states.
    """
    if _uses_pci_in_placement(request):
        request = replace(request, spec=with_devices(request.spec))
    group_policies.check(request.group, get_plugin_names(pipeline))
    with trace.timed("request filters"):
        additions = run_request_filters(pipeline, request, trace)
    with trace.timed("candidates"):
        request, candidates = _fetch_candidates(pipeline, request, additions, trace, all_hosts=all_hosts)
    with trace.timed("host states"):
        states = _build_host_states(request, candidates, activity, trace)
    return request, candidates, states


def run_request_filters(pipeline: Pipeline, request: Request, trace: Trace) -> Additions:
    """Return the constraints that the enabled request filters add to the query."""
    total = Additions()
    for row in pipeline.request_filters:
        if not row.enabled(request.settings):
            continue
        started = clock.monotonic()
        with as_no_valid_host("Request filter", row.name):
            added = row.apply(request)
        if added is not None:
            total |= added
            trace.additions.append((row.name, added))
            LOG.debug("request filter %s took %.4f seconds", row.name, clock.monotonic() - started)
    return total


def _fetch_candidates(
    pipeline: Pipeline, request: Request, additions: Additions, trace: Trace, *, all_hosts: bool
) -> tuple[Request, Candidates]:
    """Query Placement and return the candidates, with a request whose snapshot includes their hosts.

    Raises NoValidHost if there are no candidates.
    """
    spec, snapshot = request.spec, request.snapshot
    host, node, cell = get_requested_host(spec)
    if (host or node) and not snapshot.nodes(host, node, cell):
        snapshot = pipeline.find_hosts(snapshot, ())
        request = replace(request, snapshot=snapshot)
    targets = find_target_nodes(spec, snapshot)
    if len(targets) == 1:
        request = replace(request, spec=pin_destination(spec, targets[0]))
    destination = spec.requested_destination
    if destination is not None:
        additions |= Additions(
            aggregates=destination.aggregates, forbidden_aggregates=frozenset(destination.forbidden_aggregates)
        )
    query = partial(query_candidates, pipeline.client, spec, additions, request.settings)
    in_tree = targets[0].uuid if len(targets) == 1 else None
    related = find_related_hosts(request, () if in_tree else targets)
    if related is None:
        trace.query, response = query(in_tree=in_tree, limit=request.candidate_limit)
    elif in_tree or all_hosts or request.candidate_limit >= ALL_CANDIDATES:
        trace.query, response = query(in_tree=in_tree, limit=None)
    else:
        response = _query_with_related_hosts(query, request, related, trace)
    return _read_response(pipeline, request, response, trace)


def _query_with_related_hosts(
    query: partial[tuple[str, Answer | None]], request: Request, related: RelatedHosts, trace: Trace
) -> Answer | None:
    """Return a limited number of candidates, and those on the hosts that the request joins."""
    limit = request.candidate_limit + len(related.avoided)
    trace.query, response = query(in_tree=None, limit=limit)
    if response is None or len(response.allocation_requests) < limit:
        return response
    nodes = [row.uuid for host in sorted(related.joined) for row in request.snapshot.nodes(host, None)]
    missing = [uuid for uuid in nodes if uuid not in response.provider_summaries]
    if len(missing) > MAX_HOST_QUERIES:
        trace.query, response = query(in_tree=None, limit=None)
        return response
    trace.limited_for = related
    for uuid in missing:
        response = _merge_responses(response, query(in_tree=uuid, limit=None)[1])
    return response


def _read_response(
    pipeline: Pipeline, request: Request, response: Answer | None, trace: Trace
) -> tuple[Request, Candidates]:
    """Parse Placement's full response and load any missing hosts.

    Raises NoValidHost if there are no candidates.
    """
    if response is None:
        trace.unknown_name = explain_rejection(trace.query, pipeline.client)
        raise build_no_valid_host(trace, 1, 0)
    if not response.allocation_requests:
        LOG.info(
            "Got no allocation candidates from the Placement API. This could be due to insufficient resources or a "
            "temporary occurrence as compute nodes start up."
        )
        shortage = explain_shortage(trace.query, request.snapshot, pipeline.client)
        trace.shortage = omit_ineligible(shortage, request, get_destination_cell(request.spec)) or shortage
        raise build_no_valid_host(trace, 1, 0)
    candidates = _parse_candidates(request, response, trace)
    trace.candidates = len(response.allocation_requests)
    return _load_missing_hosts(pipeline, request, candidates.usages), candidates


def _parse_candidates(request: Request, response: Answer, trace: Trace) -> Candidates:
    try:
        return Candidates(response, keep_all=_uses_pci_in_placement(request))
    except msgspec.MsgspecError as error:
        LOG.error("Failed to parse Placement's response to the query %s: %s", trace.query, error)
        raise build_no_valid_host(trace, 1, 0) from error


def _load_missing_hosts(pipeline: Pipeline, request: Request, usages: Mapping[str, object]) -> Request:
    """Return the request with its host snapshot extended to every compute node among the providers in `usages`."""
    if usages.keys() <= request.snapshot.hosts.keys():
        return request
    unknown = [uuid for uuid in usages if uuid not in request.snapshot.hosts]
    return replace(request, snapshot=pipeline.find_hosts(request.snapshot, unknown))


def _uses_pci_in_placement(request: Request) -> bool:
    """Return whether the allocation candidates query includes the request's PCI devices."""
    return request.settings.pci_in_placement and bool(request.spec.pci_requests)


def _build_host_states(
    request: Request, candidates: Candidates, activity: HostActivity, trace: Trace
) -> list[HostState]:
    states = build_states(request.snapshot, candidates.usages, activity)
    if cell := get_destination_cell(request.spec):
        states = [state for state in states if state.cell_uuid == cell]
    if _uses_pci_in_placement(request):
        states = with_offers(states, request.spec, candidates)
    trace.hosts = tuple([state.row.host for state in states])
    trace.dropped_by = bytearray(len(states))
    return states


def get_host_list(
    pipeline: Pipeline, lists: HostListCache, request: Request, activity: HostActivity, trace: Trace, *, renew: bool
) -> tuple[Request, HostList]:
    """Return the filtered and weighed hosts for a request, reusing the cached result of an identical request.

    The result is a pair: the request with an up-to-date snapshot of all hosts, and the host list. Raises NoValidHost if
    there are no candidates.

    lists: the cache of host lists.
    renew: rebuild the list even if it is cached.
    """
    with trace.timed("request filters"):
        additions = run_request_filters(pipeline, request, trace)
    trace.query = to_query(request.spec, additions, limit=request.candidate_limit)
    key = lists.build_key(trace.query, request)
    cached = None if renew else lists.get(key)
    response = _fetch_changes(lists, None if cached is None else cached.position, trace)
    hosts = None
    if cached is not None and response is not None and response.changed is not None:
        request, hosts = _update_host_list(pipeline, cached, request, activity, response, trace)
        if hosts is None:
            response = _fetch_changes(lists, None, trace)
    if hosts is None:
        request, hosts = _build_host_list(pipeline, request, activity, response, trace)
    lists.put(key, hosts)
    return request, hosts


def _fetch_changes(lists: HostListCache, since: int | None, trace: Trace) -> Answer | None:
    with trace.timed("candidates"):
        return lists.client.get_candidate_changes(trace.query, since, VERSION)


def _update_host_list(
    pipeline: Pipeline, cached: HostList, request: Request, activity: HostActivity, response: Answer, trace: Trace
) -> tuple[Request, HostList | None]:
    """Update a cached list of filtered and weighed hosts with the provider changes in Placement's response.

    The returned list is None if it cannot be updated and must be rebuilt.
    """
    with trace.timed("host states"):
        candidates = _parse_candidates(request, response, trace)
        request = _load_missing_hosts(pipeline, request, candidates.usages)
        hosts = cached.refresh(pipeline.filters, pipeline.weighers, request, activity, response, candidates)
    if hosts is None:
        return request, None
    trace.candidates, trace.listed_at, trace.looked_at = len(hosts.states), hosts.made_at, hosts.looked_at
    LOG.info(
        "[instance: %s] %d of %d hosts pass the filters, using the cached list of %s; %d were re-evaluated",
        request.server,
        len(hosts.filtered.passing),
        len(hosts.states),
        hosts.made_at,
        hosts.looked_at,
    )
    return request, hosts


def _build_host_list(
    pipeline: Pipeline, request: Request, activity: HostActivity, response: Answer | None, trace: Trace
) -> tuple[Request, HostList]:
    """Build a new host list from Placement's full response. Raises NoValidHost if there are no candidates."""
    with trace.timed("candidates"):
        request, candidates = _read_response(pipeline, request, response, trace)
    with trace.timed("host states"):
        states = build_states(request.snapshot, candidates.usages, activity)
    position = None if response is None else response.position
    with trace.timed("filters"):
        hosts = ranked_hosts.build(
            pipeline.filters, pipeline.weighers, request, activity, candidates, states, position, trace
        )
    return request, hosts


def query_candidates(
    client: PlacementClient,
    spec: RequestSpec,
    additions: Additions,
    settings: SchedulerSettings,
    *,
    in_tree: str | None,
    limit: int | None,
) -> tuple[str, Answer | None]:
    """Query Placement for allocation candidates and return the query string and the response.

    The response is None after an error, which the client has logged. A flavor with pinned CPUs is queried as PCPU and
    again as VCPU, because hosts of older releases report all CPUs as VCPU. The candidates of the second query come
    last. It is left out if the first reaches the limit, because a host beyond that limit would be claimed as VCPU.
    """
    query = to_query(spec, additions, in_tree=in_tree, limit=limit)
    response = client.get_allocation_candidates(query, VERSION)
    if not pins_all_cpus(spec) or settings.disable_fallback_pcpu_query:
        return query, response
    if response is not None and limit is not None and len(response.allocation_requests) >= limit:
        return query, response
    LOG.debug("Also querying for VCPU, because hosts of an older release report pinned CPUs as VCPU")
    fallback = to_query(spec, additions, in_tree=in_tree, limit=limit, pinned=False)
    return query, _merge_responses(response, client.get_allocation_candidates(fallback, VERSION))


def _merge_responses(first: Answer | None, second: Answer | None) -> Answer | None:
    if first is None or second is None:
        return first or second
    return Answer(
        [*first.allocation_requests, *second.allocation_requests],
        {**second.provider_summaries, **first.provider_summaries},
    )
