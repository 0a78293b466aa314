"""A scheduling decision as a pipeline of stages, always in this order:

    request filters → candidates → host states → filters → weighers → claim → alternates

The service passes in a snapshot of the hosts, the settings and a Placement client, and gets selections or an error; the
trace is filled in either case. The pipeline must not know databases, the bus or the configuration file.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from kilonova.core.scheduling.request_spec import Selection
from kilonova.scheduler.candidate_hosts import candidate_hosts, listed_hosts
from kilonova.scheduler.claim import Claims
from kilonova.scheduler.host_list import HostList
from kilonova.scheduler.host_lists import has_list
from kilonova.scheduler.host_state import HostActivity, build_states
from kilonova.scheduler.in_flight_claims import DecisionClaims, InFlightClaims
from kilonova.scheduler.parts import Pipeline
from kilonova.scheduler.placing import Placing, Selections
from kilonova.scheduler.request import Request
from kilonova.scheduler.stages import no_valid_host, run_filters, target_nodes
from kilonova.scheduler.trace import Trace

LOG = logging.getLogger(__name__)

CLAIM_BATCH = 100
"""Maximum number of servers in one call to Placement, which would otherwise take too long."""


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
    renew: bool = False,
) -> Selections:
    """Choose and claim a host for every server. Each selection is the host, followed by its alternates.

    in_flight: exchanges claims with decisions that run at the same time; None when there are none. moving: the servers
    keep their present allocations beside the new ones. renew: look at all hosts again, even if there is a list of them.

    Raises NoValidHost when a server finds no host, HostRefused when other members of the group got hosts meanwhile, and
    the errors of the claim. All claims are undone then.
    """
    trace.all_hosts = len(request.snapshot.hosts)
    start: HostList | None = None
    if pipeline.lists is not None and not moving and has_list(request):
        first = request.placing(servers[0])
        request, start = listed_hosts(pipeline, pipeline.lists, first, activity, trace, renew=renew)
        candidates, states = start.candidates, list(start.states)
    else:
        request, candidates, states = candidate_hosts(pipeline, request, activity, trace)
    claims = Claims(pipeline.client, request.spec, moving=moving)
    in_flight = in_flight or DecisionClaims(InFlightClaims())
    placing = Placing(pipeline.filters, pipeline.weighers, claims, in_flight, request, states, candidates, trace, start)
    try:
        _place(placing, servers, trace, together=not moving)
        with trace.timed("alternates"):
            selections = placing.selections(servers, alternates=alternates)
        if request.group is not None:
            with trace.timed("claim"):
                pipeline.take_group_hosts(request.group.uuid, trace.winners)
        return selections
    except BaseException:
        claims.undo()
        raise


def check_rebuild(
    pipeline: Pipeline, request: Request, server: str, activity: HostActivity, trace: Trace
) -> Selections:
    """Return the server's present host, if the filters with `on_rebuild` accept it for the new image; else NoValidHost.

    Placement is not queried and nothing is claimed.
    """
    nodes = target_nodes(request.spec, request.snapshot)
    with trace.timed("host states"):
        states = build_states(request.snapshot, {node.uuid: {} for node in nodes}, activity)
        trace.hosts, trace.dropped_by = tuple(state.host for state in states), bytearray(len(states))
    trace.next_round(server)
    trace.candidates = len(states)
    filters = [row for row in pipeline.filters if row.on_rebuild]
    with trace.timed("filters"):
        alive = run_filters(filters, request.placing(server), states, list(range(len(states))), trace)
    if not alive:
        raise no_valid_host(trace, 1, 0)
    state = states[alive[0]]
    trace.winners[server] = state.host
    return ((Selection(state.host, state.node, state.uuid, state.cell_uuid, allocation_request=""),),)


def _place(placing: Placing, servers: Sequence[str], trace: Trace, *, together: bool) -> None:
    """Claim a host for each server, in batches if possible. NoValidHost when one of them finds none."""
    for start in range(0, len(servers), CLAIM_BATCH):
        batch = servers[start : start + CLAIM_BATCH]
        if together and len(batch) > 1 and placing.place_together(batch):
            continue
        for got, server in enumerate(batch, start):
            if not placing.place(server):
                LOG.debug("There are %d hosts available but %d requested", got, len(servers))
                raise no_valid_host(trace, len(servers), got)
