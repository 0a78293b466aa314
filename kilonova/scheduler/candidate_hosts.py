"""The stages before the filters: request filters, allocation candidates, and the states of their hosts."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import replace

import msgspec

from kilonova.clients.placement import Candidates as Answer
from kilonova.core import clock
from kilonova.scheduler import group_policies, host_list
from kilonova.scheduler.candidate_query import query_candidates
from kilonova.scheduler.candidates import VERSION, Candidates
from kilonova.scheduler.explain.no_candidates import shortage
from kilonova.scheduler.host_list import HostList
from kilonova.scheduler.host_lists import HostLists
from kilonova.scheduler.host_state import HostActivity, HostState, build_states
from kilonova.scheduler.parts import Pipeline, plugin_names
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.request import Request
from kilonova.scheduler.resource_request import UNLIMITED_HINTS, to_query
from kilonova.scheduler.stages import destination_cell, no_valid_host, pin_destination, requested_host, target_nodes
from kilonova.scheduler.topology import with_devices, with_offers
from kilonova.scheduler.trace import Trace

LOG = logging.getLogger(__name__)


def candidate_hosts(
    pipeline: Pipeline, request: Request, activity: HostActivity, trace: Trace
) -> tuple[Request, Candidates, list[HostState]]:
    """Return the stages before the filters.

    Returns the request with a current snapshot, the candidates and their states.
    """
    if _queries_devices(request):
        request = replace(request, spec=with_devices(request.spec))
    group_policies.check(request.group, plugin_names(pipeline))
    with trace.timed("request filters"):
        additions = _request_filters(pipeline, request, trace)
    with trace.timed("candidates"):
        request, candidates = _candidates(pipeline, request, additions, trace)
    with trace.timed("host states"):
        states = _host_states(request, candidates, activity, trace)
    return request, candidates, states


def _request_filters(pipeline: Pipeline, request: Request, trace: Trace) -> Additions:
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


def _candidates(pipeline: Pipeline, request: Request, additions: Additions, trace: Trace) -> tuple[Request, Candidates]:
    """Query Placement; the returned request has a snapshot that includes the hosts of the answer.

    NoValidHost when there are no candidates.
    """
    spec, snapshot = request.spec, request.snapshot
    host, node, cell = requested_host(spec)
    if (host or node) and not snapshot.nodes(host, node, cell):
        snapshot = pipeline.find_hosts(snapshot, ())
        request = replace(request, snapshot=snapshot)
    targets = target_nodes(spec, snapshot)
    if len(targets) == 1:
        request = replace(request, spec=pin_destination(spec, targets[0]))
    destination = spec.requested_destination
    if destination is not None:
        additions |= Additions(
            aggregates=destination.aggregates, forbidden_aggregates=frozenset(destination.forbidden_aggregates)
        )
    unlimited = len(targets) > 1 or spec.group or any(hint in spec.scheduler_hints for hint in UNLIMITED_HINTS)
    trace.query, answer = query_candidates(
        pipeline.client,
        spec,
        additions,
        request.settings,
        in_tree=targets[0].uuid if len(targets) == 1 else None,
        limit=None if unlimited else request.settings.max_placement_results,
    )
    return _read(pipeline, request, answer, trace)


def _read(pipeline: Pipeline, request: Request, answer: Answer | None, trace: Trace) -> tuple[Request, Candidates]:
    """Return the candidates of a whole answer, and the request with a snapshot that includes their hosts.

    NoValidHost.
    """
    if answer is None:
        raise no_valid_host(trace, 1, 0)
    if not answer.allocation_requests:
        LOG.info(
            "Got no allocation candidates from the Placement API. This could be due to insufficient resources or a "
            "temporary occurrence as compute nodes start up."
        )
        trace.shortage = shortage(trace.query, request.snapshot)
        raise no_valid_host(trace, 1, 0)
    candidates = _parsed(request, answer, trace)
    trace.candidates = len(answer.allocation_requests)
    return _with_hosts(pipeline, request, candidates.usages), candidates


def _parsed(request: Request, answer: Answer, trace: Trace) -> Candidates:
    try:
        return Candidates(answer, keep_all=_queries_devices(request))
    except msgspec.MsgspecError as error:
        LOG.error("Placement's answer to the query %s cannot be read: %s", trace.query, error)
        raise no_valid_host(trace, 1, 0) from error


def _with_hosts(pipeline: Pipeline, request: Request, usages: Mapping[str, object]) -> Request:
    """Return the request with a snapshot that has the hosts of these providers, as far as they are compute nodes."""
    if usages.keys() <= request.snapshot.hosts.keys():
        return request
    unknown = [uuid for uuid in usages if uuid not in request.snapshot.hosts]
    return replace(request, snapshot=pipeline.find_hosts(request.snapshot, unknown))


def _queries_devices(request: Request) -> bool:
    """Return whether the allocation candidates query includes the request's PCI devices."""
    return request.settings.pci_in_placement and bool(request.spec.pci_requests)


def _host_states(request: Request, candidates: Candidates, activity: HostActivity, trace: Trace) -> list[HostState]:
    states = build_states(request.snapshot, candidates.usages, activity)
    if cell := destination_cell(request.spec):
        states = [state for state in states if state.cell_uuid == cell]
    if _queries_devices(request):
        states = with_offers(states, request.spec, candidates)
    trace.hosts = tuple([state.row.host for state in states])
    trace.dropped_by = bytearray(len(states))
    return states


def listed_hosts(
    pipeline: Pipeline, lists: HostLists, request: Request, activity: HostActivity, trace: Trace, *, renew: bool
) -> tuple[Request, HostList]:
    """The same stages and the filters, for a request whose hosts are in a list that it shares with equal requests.

    Returns the request with a current snapshot, and the list as of now. renew: make the list anew in any case.
    NoValidHost when there are no candidates.
    """
    with trace.timed("request filters"):
        additions = _request_filters(pipeline, request, trace)
    trace.query = to_query(request.spec, additions, limit=request.settings.max_placement_results)
    kind = lists.kind(trace.query, request)
    known = None if renew else lists.get(kind)
    answer = _changes(lists, None if known is None else known.position, trace)
    found = None
    if known is not None and answer is not None and answer.changed is not None:
        request, found = _updated(pipeline, known, request, activity, answer, trace)
        if found is None:
            answer = _changes(lists, None, trace)
    if found is None:
        request, found = _made(pipeline, request, activity, answer, trace)
    lists.keep(kind, found)
    return request, found


def _changes(lists: HostLists, since: int | None, trace: Trace) -> Answer | None:
    with trace.timed("candidates"):
        return lists.client.candidate_changes(trace.query, since, VERSION)


def _updated(
    pipeline: Pipeline, known: HostList, request: Request, activity: HostActivity, answer: Answer, trace: Trace
) -> tuple[Request, HostList | None]:
    """Return the list after the changes in the answer; None if it has to be made anew."""
    with trace.timed("host states"):
        candidates = _parsed(request, answer, trace)
        request = _with_hosts(pipeline, request, candidates.usages)
        found = known.updated(pipeline.filters, pipeline.weighers, request, activity, answer, candidates)
    if found is None:
        return request, None
    trace.candidates, trace.listed_at, trace.looked_at = len(found.states), found.made_at, found.looked_at
    LOG.info(
        "[instance: %s] %d of %d hosts pass the filters, by a list of %s; %d were looked at again",
        request.server,
        len(found.filtered.passing),
        len(found.states),
        found.made_at,
        found.looked_at,
    )
    return request, found


def _made(
    pipeline: Pipeline, request: Request, activity: HostActivity, answer: Answer | None, trace: Trace
) -> tuple[Request, HostList]:
    """Return a new list of all hosts in a whole answer. NoValidHost when it has no candidates."""
    with trace.timed("candidates"):
        request, candidates = _read(pipeline, request, answer, trace)
    with trace.timed("host states"):
        states = build_states(request.snapshot, candidates.usages, activity)
    position = None if answer is None else answer.position
    with trace.timed("filters"):
        made = host_list.make(
            pipeline.filters, pipeline.weighers, request, activity, candidates, states, position, trace
        )
    return request, made
