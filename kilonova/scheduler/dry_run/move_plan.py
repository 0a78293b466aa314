"""Dry run that chooses destination hosts for a series of migrations; each choice accounts for earlier ones."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Callable, Mapping

from msgspec.structs import replace

from kilonova.bus.calls import PlannedMoves
from kilonova.clients.placement import Candidates, ProviderUsage
from kilonova.core import clock, json
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler import pipeline
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.dry_run.simulation import VERSION, DryRunPlacement, get_amounts
from kilonova.scheduler.host_state import HostActivity, UnreportedClaims
from kilonova.scheduler.pipeline_components import Pipeline, ignore_group_hosts
from kilonova.scheduler.request import Request, group_of
from kilonova.scheduler.topology import requested_hardware


class _PlannedPlacement(DryRunPlacement):
    """A dry-run Placement client whose responses count planned moves as used resources, for the weighers."""

    def __init__(self, client: PlacementClient) -> None:
        super().__init__(client)
        self.planned: Counter[tuple[str, str]] = Counter()

    def get_allocation_candidates(self, query: str, version: str = VERSION) -> Candidates | None:
        response = super().get_allocation_candidates(query, version)
        self.responses.clear()
        if response is None:
            return None
        summaries = dict(response.provider_summaries)
        for (uuid, name), amount in self.planned.items():
            if uuid in summaries and (usage := summaries[uuid].resources.get(name)):
                used = {name: ProviderUsage(usage.capacity, usage.used + amount)}
                summaries[uuid] = replace(summaries[uuid], resources=summaries[uuid].resources | used)
        return replace(response, provider_summaries=summaries)


def plan(
    live: Pipeline, specs: Mapping[str, RequestSpec], request_of: Callable[[RequestSpec], Request], now: HostActivity
) -> PlannedMoves:
    """Choose a destination host for each server to be moved, in the given order. Nothing is claimed.

    live: the scheduler's real pipeline.
    specs: the request specs by server.
    request_of: builds the scheduling request for a spec.
    now: the hosts' current claims and liveness.
    """
    client, unreported = _PlannedPlacement(live.client), dict(now.unreported)
    dry = dataclasses.replace(live, client=client, take_group_hosts=ignore_group_hosts, lists=None)
    activity, moves = replace(now, unreported=unreported), PlannedMoves({}, {})
    for server, spec in specs.items():
        request, trace = _apply_planned_moves(moves.hosts, request_of(spec)), Trace(None, (server,), spec)
        try:
            chosen = pipeline.select_destinations(dry, request, (server,), activity, trace, alternates=False)[0][0]
        except Invalid as error:
            moves.reasons[server] = f"{error.text} {error.details.get('explanation', '')}".strip()
            continue
        moves.hosts[server], at = chosen.host, clock.utcnow()
        client.planned.update(get_amounts(json.loads(chosen.allocation_request)))
        earlier = unreported.get(chosen.provider_uuid, UnreportedClaims(at))
        unreported[chosen.provider_uuid] = earlier.plus(spec.flavor, at, requested_hardware(spec))
    return moves


def _apply_planned_moves(moved: Mapping[str, str], request: Request) -> Request:
    """Return a copy of the scheduling request that assumes the migrations planned so far have happened.

    This affects the hosts of server group members and of servers named in scheduler hints.

    moved: the planned destination host of each server.
    """
    placed = [(member, moved.get(member, host)) for member, host in (request.group.placed if request.group else ())]
    hinted = {server: moved.get(server, host) for server, host in request.hosts_of.items()}
    return dataclasses.replace(request, group=group_of(request.spec, placed), hosts_of=hinted)
