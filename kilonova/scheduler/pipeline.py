"""The scheduling pipeline, which selects and claims hosts for the servers of a request.

Its stages always run in this order:

    request filters → candidates → host states → filters → weighers → claim → alternates

The service passes in a snapshot of the hosts, the settings and a Placement client, and gets selections or an error; the
trace is filled in either case. The pipeline must not access databases, the bus or the configuration.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import Selection
from kilonova.scheduler.candidate_hosts import find_candidate_hosts, get_host_list
from kilonova.scheduler.claim import Claims
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.host_selector import HostSelector, Selections
from kilonova.scheduler.host_state import HostActivity, build_states
from kilonova.scheduler.in_flight_claims import DecisionClaims, InFlightClaims
from kilonova.scheduler.pipeline_components import Pipeline
from kilonova.scheduler.pipeline_stages import build_no_valid_host, find_target_nodes, run_filters
from kilonova.scheduler.ranked_hosts import HostList
from kilonova.scheduler.ranked_hosts_cache import is_cacheable
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)

CLAIM_BATCH_SIZE = 100
"""Maximum number of servers in one call to Placement, which would otherwise take too long."""


def retry_with_all_hosts(select: Callable[[bool], Selections], trace: Trace) -> Selections:
    """Make a decision, and repeat it with all hosts if it has found none in a cached or limited list.

    select: makes the decision; its argument is `all_hosts` of `select_destinations`.
    """
    try:
        return select(False)
    except NoValidHost:
        if trace.listed_at is None and trace.limited_for is None:
            raise
    LOG.debug("Too few of the hosts that were evaluated are suitable; evaluating all hosts")
    trace.restart()
    return select(True)


def select_destinations(
    pipeline: Pipeline,
    request: Request,
    servers: Sequence[str],
    activity: HostActivity,
    trace: Trace,
    *,
    in_flight: DecisionClaims | None = None,
    alternates: bool = True,
    moving: bool = False,
    all_hosts: bool = False,
) -> Selections:
    """Choose and claim a host for every server, and return for each its host followed by its alternates.

    in_flight: shares claims with concurrent scheduling requests; None if there are none.
    moving: the servers are migrating, and keep their current allocations in addition to the new ones.
    all_hosts: use no cached results and, for a request with related hosts, no limit on the candidates.

    Raises NoValidHost if a server finds no host. Raises HostRefused if other members of the server group were placed
    concurrently. Errors of the Placement claim propagate. After any error, all claims are rolled back.
    """
    trace.all_hosts = len(request.snapshot.hosts)
    cached_hosts: HostList | None = None
    if pipeline.lists is not None and not moving and is_cacheable(request):
        first = request.placing(servers[0])
        request, cached_hosts = get_host_list(pipeline, pipeline.lists, first, activity, trace, renew=all_hosts)
        candidates, states = cached_hosts.candidates, list(cached_hosts.states)
    else:
        request, candidates, states = find_candidate_hosts(pipeline, request, activity, trace, all_hosts=all_hosts)
    claims = Claims(pipeline.client, request.spec, moving=moving)
    in_flight = in_flight or DecisionClaims(InFlightClaims())
    selector = HostSelector(
        pipeline.filters, pipeline.weighers, claims, in_flight, request, states, candidates, trace, cached_hosts
    )
    try:
        _place(selector, servers, trace, together=not moving)
        with trace.timed("alternates"):
            selections = selector.build_selections(servers, alternates=alternates)
        if request.group is not None and (group := request.spec.group) is not None:
            with trace.timed("claim"):
                pipeline.take_group_hosts(group.uuid, trace.winners, group.failed_hosts)
        return selections
    except BaseException:
        claims.undo()
        raise


def check_rebuild(
    pipeline: Pipeline, request: Request, server: str, activity: HostActivity, trace: Trace
) -> Selections:
    """Return the server's current host if the `on_rebuild` filters accept it for the new image.

    Raises NoValidHost otherwise. Placement is not queried and nothing is claimed.
    """
    nodes = find_target_nodes(request.spec, request.snapshot)
    with trace.timed("host states"):
        states = build_states(request.snapshot, {node.uuid: {} for node in nodes}, activity)
        trace.hosts, trace.dropped_by = tuple(state.host for state in states), bytearray(len(states))
    trace.next_round(server)
    trace.candidates = len(states)
    filters = [row for row in pipeline.filters if row.on_rebuild]
    with trace.timed("filters"):
        passing = run_filters(filters, request.placing(server), states, list(range(len(states))), trace)
    if not passing:
        raise build_no_valid_host(trace, 1, 0)
    state = states[passing[0]]
    trace.winners[server] = state.host
    return ((Selection(state.host, state.node, state.uuid, state.cell_uuid, allocation_request=""),),)


def _place(selector: HostSelector, servers: Sequence[str], trace: Trace, *, together: bool) -> None:
    """Claim a host for each server, in batches if possible. Raises NoValidHost if a server finds no host."""
    for start in range(0, len(servers), CLAIM_BATCH_SIZE):
        batch = servers[start : start + CLAIM_BATCH_SIZE]
        if together and len(batch) > 1 and selector.place_batch(batch):
            continue
        for placed, server in enumerate(batch, start):
            if not selector.place(server):
                LOG.debug("There are %d hosts available but %d requested", placed, len(servers))
                raise build_no_valid_host(trace, len(servers), placed)
