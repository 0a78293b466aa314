"""Stages of the pipeline as pure functions: requested hosts, filters, and the order in which hosts are tried."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from msgspec.structs import replace

from kilonova.core import ids
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import Destination, RequestSpec
from kilonova.db.queries.host_states import HostRow
from kilonova.scheduler.decision_trace import FilterResult, Trace
from kilonova.scheduler.explain.decision_report import explain_failure
from kilonova.scheduler.explain.failure_summary import find_cause
from kilonova.scheduler.explain.no_candidates import explain_shortage, omit_ineligible
from kilonova.scheduler.host_state import HostSnapshot, HostState, host_names
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.settings import SchedulerSettings
from kilonova.scheduler.verdict import PASS, Verdict
from kilonova.scheduler.weighing import Floats, sort_by_score

LOG = logging.getLogger(__name__)


def get_requested_host(spec: RequestSpec) -> tuple[str | None, str | None, str | None]:
    """Return the (host, node, cell) of the requested destination or forced host; None for each unset part."""
    destination = spec.requested_destination or Destination()
    host = destination.host or (spec.force_hosts[0] if spec.force_hosts else None)
    node = destination.node or (spec.force_nodes[0] if spec.force_nodes else None)
    return host, node, get_destination_cell(spec)


def get_destination_cell(spec: RequestSpec) -> str | None:
    """Return the cell to which the request is restricted; None without a restriction."""
    destination = spec.requested_destination
    return None if destination is None or destination.allow_cross_cell_move else destination.cell


def find_target_nodes(spec: RequestSpec, snapshot: HostSnapshot) -> list[HostRow]:
    """Return the compute nodes that the request names as its destination; empty if it names none.

    Raises NoValidHost if no such node exists.
    """
    host, node, cell = get_requested_host(spec)
    if host is None and node is None:
        return []
    nodes = snapshot.nodes(host, node, cell)
    if not nodes:
        raise NoValidHost(reason=f"No such host - host: {host} node: {node}.")
    return nodes


def pin_destination(spec: RequestSpec, node: HostRow) -> RequestSpec:
    """Return the request spec with its requested destination set to the exact host and node names of `node`.

    A spec that requests no particular host or node is returned unchanged.
    """
    destination = spec.requested_destination
    if destination is None or not (destination.host or destination.node):
        return spec
    return replace(spec, requested_destination=replace(destination, host=node.host, node=node.node))


def restrict_to_named_hosts(
    request: Request, states: Sequence[HostState], passing: list[int], trace: Trace
) -> tuple[list[int], bool]:
    """Keep the hosts that the request allows by name, before any filter runs.

    Returns their indices, and whether filters are to be skipped because a host or node is forced. Order of the checks:
    requested destination, ignored hosts, forced hosts, forced nodes.
    """
    spec = request.spec
    passing = _restrict_to_destination(spec, states, passing, trace)
    if spec.ignore_hosts and passing:
        ignored = {host.lower() for host in spec.ignore_hosts}
        remaining = [index for index in passing if states[index].host.lower() not in ignored]
        LOG.info("Host filter ignoring hosts: %s", ", ".join(spec.ignore_hosts))
        passing = _record_restriction("ignore_hosts", "the request excludes it", states, passing, remaining, trace)
        if not passing and trace.query and not any(get_requested_host(spec)[:2]):
            record_shortage(request, trace)
    if spec.force_hosts and passing:
        forced = {host.lower() for host in spec.force_hosts}
        remaining = [index for index in passing if states[index].host.lower() in forced]
        _log_forced("hosts", spec.force_hosts, states, remaining)
        passing = _record_restriction("force_hosts", "another host is forced", states, passing, remaining, trace)
    if spec.force_nodes and passing:
        remaining = [index for index in passing if states[index].node in spec.force_nodes]
        _log_forced("nodes", spec.force_nodes, states, remaining)
        passing = _record_restriction("force_nodes", "another node is forced", states, passing, remaining, trace)
    return passing, bool(spec.force_hosts or spec.force_nodes)


def record_shortage(request: Request, trace: Trace) -> None:
    """Record why the hosts that a migration could use are not among the candidates, if there are such hosts."""
    shortage = explain_shortage(trace.query, request.snapshot)
    trace.shortage = omit_ineligible(shortage, request, get_destination_cell(request.spec))


def _restrict_to_destination(
    spec: RequestSpec, states: Sequence[HostState], passing: list[int], trace: Trace
) -> list[int]:
    destination = spec.requested_destination
    if destination is None or not (destination.host or destination.node):
        return passing
    host, node = (destination.host or "").lower(), destination.node
    remaining = [
        index
        for index in passing
        if (not host or states[index].host.lower() == host) and (not node or states[index].node == node)
    ]
    if remaining:
        LOG.info("Host filter only checking host %s and node %s", destination.host, node)
    else:
        LOG.info("No hosts matched due to not matching requested destination (%s, %s)", destination.host, node)
    return _record_restriction("requested_destination", "another host is asked for", states, passing, remaining, trace)


def _log_forced(kind: str, names: Sequence[str], states: Sequence[HostState], remaining: Sequence[int]) -> None:
    if remaining:
        LOG.info("Host filter forcing available hosts to %s", host_names(states[index] for index in remaining))
    else:
        LOG.info("No hosts matched due to not matching 'force_%s' value of '%s'", kind, ", ".join(names))


def _record_restriction(
    name: str, reason: str, states: Sequence[HostState], before: Sequence[int], remaining: list[int], trace: Trace
) -> list[int]:
    """Record a host name restriction in the trace as if it were a filter, and return `remaining`."""
    result = FilterResult(name, len(before), len(remaining))
    trace.filters.append(result)
    if len(remaining) < len(before):
        verdict = Verdict(False, reason)
        keep = frozenset(remaining)
        trace.drop(result, ((index, states[index].host, verdict) for index in before if index not in keep))
    return remaining


def run_filters(
    filters: Sequence[Filter], request: Request, states: Sequence[HostState], passing: list[int], trace: Trace
) -> list[int]:
    """Return the indices of the hosts that pass every filter, in the given order.

    Stops at the first filter that rejects all remaining hosts.
    """
    if not passing:
        return passing
    start = len(trace.filters)
    for row in filters:
        before = len(passing)
        result = FilterResult(row.name, before, before)
        trace.filters.append(result)
        with as_no_valid_host("Filter", row.name):
            check = row.prepare(request)
            if check is not None:
                passing = _run_filter(check, result, states, passing, trace)
        result.after = len(passing)
        _log_filter(row.name, request, states, passing)
        if not passing:
            break
    if not passing:
        LOG.info(
            "Filtering removed all hosts for the request with instance ID '%s'. Filter results: %s",
            request.server,
            [f"{row.name}: (start: {row.before}, end: {row.after})" for row in trace.filters[start:]],
        )
    return passing


def _log_filter(name: str, request: Request, states: Sequence[HostState], passing: Sequence[int]) -> None:
    if not LOG.isEnabledFor(logging.INFO):
        return
    if not passing:
        LOG.info("[instance: %s] Filter %s returned 0 hosts", request.server, name)
        return
    limit = request.settings.log_hosts
    shown = ", ".join(states[index].host for index in passing[:limit])
    more = len(passing) - limit
    text = f"{shown} … and {more} more" if more > 0 else shown
    LOG.info("[instance: %s] Filter %s returned %d hosts [%s]", request.server, name, len(passing), text)


def _run_filter(
    check: Check, result: FilterResult, states: Sequence[HostState], passing: list[int], trace: Trace
) -> list[int]:
    remaining, dropped = [], []
    for index in passing:
        state = states[index]
        verdict = check(state)
        if verdict is PASS or verdict.passed:
            remaining.append(index)
        else:
            dropped.append((index, state.row.host, verdict))
    if not dropped:
        return passing
    trace.drop(result, dropped)
    return remaining


def order_hosts(passing: list[int], scores: Floats, settings: SchedulerSettings) -> list[int]:
    """Return the hosts in the order in which they are tried: by score, best first.

    With `shuffle_best_same_weighed_hosts`, hosts that share the best score are shuffled. With a `host_subset_size`
    above one, a random host among that many best hosts is moved to the front.
    """
    order = sort_by_score(passing, scores)
    if settings.shuffle_best_same_weighed_hosts and len(order) > 1:
        best = float(scores.max())
        tied = int((scores == best).sum())
        order[:tied] = ids.shuffled(order[:tied])
    size = min(settings.host_subset_size, len(order))
    if size > 1:
        first = ids.choice(range(size))
        order.insert(0, order.pop(first))
    return order


def build_no_valid_host(trace: Trace, requested: int, placed: int) -> NoValidHost:
    """Build the NoValidHost error for a request in which only `placed` of `requested` servers found a host.

    The error's `explanation` detail is meant for administrators.
    """
    cause, for_owner = find_cause(trace, requested, placed)
    reason = f"There are not enough hosts available. Reason: {for_owner}."
    return NoValidHost(
        reason=reason, explanation=explain_failure(trace, requested, placed), cause=cause, owner_cause=for_owner
    )
