"""Finds destinations for servers with the scheduler's filters and weighers; each choice accounts for earlier moves.

`rank_hosts` orders hosts as the scheduler would, for drains and recoveries. `find_host` chooses among the hosts that
serve the goal of a rebalancing, and checks only as many of them as necessary.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import groupby, islice
from typing import Final

import numpy as np
from msgspec.structs import replace

from kilonova.core.concurrency import run_token
from kilonova.core.errors import Invalid
from kilonova.core.humanize import format_count
from kilonova.core.pci.placement import get_providers
from kilonova.core.scheduling.group_policy import AFFINITY
from kilonova.core.scheduling.host_fit import HardwareRequest
from kilonova.core.scheduling.move_plan import HostRule, find_hypervisor_mismatch
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler import group_policies
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.pipeline_stages import (
    build_no_valid_host,
    order_hosts,
    record_shortage,
    restrict_to_named_hosts,
    run_filters,
)
from kilonova.scheduler.planner.host_model import LOAD_CLASSES, Destination, HostModel, PlannedServer, Size
from kilonova.scheduler.planner.placement_view import PlacementView
from kilonova.scheduler.planner.requests import CandidateHosts, Mask, PlanInputs, Requests, describe_refusal
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Check, Filter, Weigher
from kilonova.scheduler.request import Request
from kilonova.scheduler.resource_request import sum_resources
from kilonova.scheduler.topology import offer_of, requested_hardware
from kilonova.scheduler.weighing import Floats, Indices, Ranking, get_configured_multiplier

_MAX_WEIGHED: Final = 4  # of the hosts that serve a goal equally well
_NO_ROOM: Final = "it has too few free resources"
_SOFT_POLICIES: Final = {"soft-affinity": 1, "soft-anti-affinity": -1}
"""Whether each policy prefers more or fewer members on a host."""

Checks = Sequence[tuple[str, Check]]


class Planner:
    """The state of one plan. model: the hosts after its moves."""

    def __init__(self, inputs: PlanInputs) -> None:
        placement = PlacementView(inputs.pipeline.client)
        if unknown := placement.usages.keys() - inputs.snapshot.hosts.keys():
            inputs = dataclasses.replace(inputs, snapshot=inputs.pipeline.find_hosts(inputs.snapshot, unknown))
        self._filters, self._weighers = inputs.pipeline.filters, inputs.pipeline.weighers
        self._settings = inputs.settings
        self._signed_weighers = _list_signed_weighers(inputs)
        self.model = HostModel(placement, inputs.snapshot, inputs.activity)
        self._requests = Requests(inputs, placement, self.model)
        self._needs: dict[int, tuple[RequestSpec, Mapping[str, int], Size, HardwareRequest]] = {}  # by id of the spec
        self._compatible: dict[tuple[str, int], Mask] = {}

    def add_server(self, uuid: str, spec: RequestSpec, host: str | None, *, live: bool) -> PlannedServer:
        """Return a server for the plan. host: its current host, if known. Raises Invalid for a malformed spec."""
        if id(spec) not in self._needs:
            resources = sum_resources(spec)
            size = tuple(resources.get(name, 0) for name in LOAD_CLASSES)
            self._needs[id(spec)] = spec, resources, size, requested_hardware(spec, self._settings)
        return PlannedServer(uuid, *self._needs[id(spec)], self.model.index_by_name.get(host or ""), live)

    def move(self, server: PlannedServer, destination: Destination | None) -> None:
        """Move a server in the plan. None, or its own source, takes its move back."""
        if destination is None or destination.host == server.source:
            self.model.move(server, None)
            self._requests.moved.pop(server.uuid, None)
        else:
            self.model.move(server, destination)
            self._requests.moved[server.uuid] = destination.state.host

    def has_placed_members(self, server: PlannedServer) -> bool:
        """Return whether members of the server's group have hosts that count."""
        group = self._requests.build(server).group
        return group is not None and bool(group.placed)

    def rank_hosts(self, server: PlannedServer, rule: HostRule) -> list[Destination] | str:
        """Return the hosts that the server's migration or evacuation could get, the best first, or why there is none.

        Raises NoValidHost and the other errors of the scheduler.
        """
        run_token.yield_to_waiters()
        request = self._requests.build(server)
        candidates = self._requests.get_candidates(server, request)
        hosts = [host for host in candidates.claims if rule.only is None or self.model.states[host].host in rule.only]
        fitting = [found for host in hosts if (found := self._fit(server, request, candidates, host))]
        is_full = all(found.state.host in request.spec.ignore_hosts for found in fitting)
        if is_full and (refusal := rule.refusal or candidates.refusal):
            return refusal
        fitting.sort(key=lambda found: found.host)
        states, trace = [found.state for found in fitting], Trace(None, (server.uuid,), request.spec)
        trace.hosts = tuple(state.host for state in states or self.model.states)
        trace.candidates, trace.dropped_by, trace.server = len(trace.hosts), bytearray(len(trace.hosts)), server.uuid
        if is_full:
            trace.query = candidates.query
            record_shortage(request, trace)
        passing, forced = restrict_to_named_hosts(request, states, list(range(len(states))), trace)
        filters = group_policies.get_enforcing_filters(request.group, self._filters) if forced else self._filters
        if not (passing := run_filters(filters, request, states, passing, trace)):
            raise build_no_valid_host(trace, 1, 0)
        scores = Ranking(self._weighers, request, states).compute_scores(passing)[0]
        ranked = [fitting[index] for index in order_hosts(passing, scores, request.settings)]
        ranked.sort(key=lambda found: rule.get_penalty(found.state.host))
        mismatch = None
        for index, found in enumerate(ranked[: request.settings.max_attempts]):  # the winner and its alternates
            if (mismatch := self._find_mismatch(server, found.state)) is None:
                return ranked[index:]
        return f"Migration pre-check error: {mismatch}."

    def find_host(self, server: PlannedServer, wanted: Mask, costs: Floats) -> Destination | str:
        """Return the wanted host with the lowest cost that accepts the server, or why none does.

        The weighers choose among hosts of equal cost. No host is accepted that suits a soft group policy less.
        """
        run_token.yield_to_waiters()
        try:
            request = self._requests.build(server)
            candidates = self._requests.get_candidates(server, request)
            return self._search(server, request, candidates, wanted, costs)
        except Invalid as error:
            return describe_refusal(error)

    def _search(
        self, server: PlannedServer, request: Request, candidates: CandidateHosts, wanted: Mask, costs: Floats
    ) -> Destination | str:
        offered = wanted & self._get_passing(request, candidates)
        allowed, excluded_by = self._restrict(server, request, offered)
        is_shared = request.group is None and not request.hosts_of  # else other servers affect the filters' results
        remaining = np.flatnonzero(allowed & (candidates.rejected_at != self.model.versions) if is_shared else allowed)
        checks = _prepare([row for row in self._filters if not row.once or request.hosts_of], request)
        rejections = candidates.rejections if is_shared else {}

        def check(host: int) -> Destination | None:
            found = self._fit(server, request, candidates, host)
            if (rejection := _find_rejection(checks, found.state) if found else _NO_ROOM) is None:
                return found
            rejections[host] = rejection
            if is_shared:
                candidates.rejected_at[host] = self.model.versions[host]
            return None

        for hosts in _iter_equal_costs(remaining, costs):
            if accepted := list(islice(filter(None, map(check, hosts)), _MAX_WEIGHED)):
                return self._select_heaviest(request, accepted)
        example = int(next(mask for mask in (allowed, offered, wanted) if mask.any()).argmax())
        why = rejections.get(example) if allowed[example] else excluded_by or candidates.rejections.get(example)
        why = why or "Placement does not offer it for this server's zone, aggregates, traits and resources"
        count, name = format_count(int(wanted.sum()), "host"), self.model.states[example].host
        return f"Of {count} to which it should move, none accepts it. {name}: {why}."

    def _select_heaviest(self, request: Request, accepted: Sequence[Destination]) -> Destination:
        """Return the host that the weighers prefer."""
        states = [found.state for found in accepted]
        if len(states) == 1:
            return accepted[0]
        if (index := self._find_unanimous_choice(request, states)) is None:
            index = int(Ranking(self._weighers, request, states).compute_scores(range(len(states)))[0].argmax())
        return accepted[index]

    def _find_unanimous_choice(self, request: Request, states: Sequence[HostState]) -> int | None:
        """Return the first host that no weigher ranks below another one. That is much faster than a `Ranking`."""
        if self._signed_weighers is None:
            return None
        best = set(range(len(states)))
        for weigher, choose in self._signed_weighers:
            try:
                weights = weigher.weigh(request, states)
            except Exception:  # the ranking reports it
                return None
            if weights is not None and len(set(weights)) > 1:
                top = choose(weights)
                best = {index for index in best if weights[index] == top}
        return min(best, default=None)

    def _get_passing(self, request: Request, candidates: CandidateHosts) -> Mask:
        """Return the candidate hosts that pass the filters whose results no move changes."""
        if request.hosts_of:  # the filters of these hints depend on other servers
            return candidates.offered
        if candidates.passing is None:
            checks, passing = _prepare([row for row in self._filters if row.once], request), candidates.offered.copy()
            for host in candidates.claims:
                if (rejection := _find_rejection(checks, self.model.states[host])) is not None:
                    passing[host], candidates.rejections[host] = False, rejection
            candidates.passing = passing
        return candidates.passing

    def _restrict(self, server: PlannedServer, request: Request, hosts: Mask) -> tuple[Mask, str]:
        """Remove the hosts that this server cannot use although equal requests can; also return the last reason."""
        restrictions = []
        if server.live and server.source is not None:
            restrictions.append((self._get_compatible(server), "it has an older hypervisor or one of another type"))
        if ignored := request.spec.ignore_hosts:
            restrictions.append((self._count(dict.fromkeys(ignored, 1)) == 0, "it still has the server's old guest"))
        group = request.group
        if (
            group is not None
            and server.host is not None
            and (group.policy in _SOFT_POLICIES or group.policy == AFFINITY)
        ):
            others = self._count(group.count)
            others[server.host] -= bool(group.hosts_of(server.uuid))
            suitable = _SOFT_POLICIES.get(group.policy, 1) * (others - others[server.host]) >= 0
            restrictions.append((suitable, f"it suits the server group's policy {group.policy} less"))
        reason = ""
        for mask, text in restrictions:
            if hosts.any():
                hosts, reason = hosts & mask, text
        return hosts, reason

    def _count(self, by_name: Mapping[str, int]) -> Floats:
        counts = np.zeros(len(self.model.states))
        for name, count in by_name.items():
            if name in self.model.index_by_name:
                counts[self.model.index_by_name[name]] = count
        return counts

    def _get_compatible(self, server: PlannedServer) -> Mask:
        row = self.model.states[server.source or 0].row
        key = row.hypervisor_type, row.hypervisor_version
        if key not in self._compatible:
            self._compatible[key] = np.array([not self._find_mismatch(server, state) for state in self.model.states])
        return self._compatible[key]

    def _find_mismatch(self, server: PlannedServer, state: HostState) -> str | None:
        if not server.live or server.source is None:
            return None
        return find_hypervisor_mismatch(self.model.states[server.source].row, state.row)

    def _fit(
        self, server: PlannedServer, request: Request, candidates: CandidateHosts, host: int
    ) -> Destination | None:
        """Return a host with the allocation request that the server would get there; None if none fits any more."""
        claims, state = list(filter(self.model.fits, candidates.claims[host])), self.model.states[host]
        if not claims:
            return None
        if request.settings.pci_in_placement and (devices := request.spec.pci_requests):
            state = replace(state, offers=tuple(get_providers(devices, claim.mappings) for claim in claims))
        return Destination(host, claims[offer_of(state, server.hardware)], state)


def _list_signed_weighers(inputs: PlanInputs) -> list[tuple[Weigher, Callable[[Sequence[float]], float]]] | None:
    """Return the weighers that count, each with `max` or `min` for its best weight; None if hosts differ in that."""
    weighers = inputs.pipeline.weighers
    if any(row.metadata_key in inputs.snapshot.aggregates.keys for row in weighers):
        return None
    factors = [row.sign * get_configured_multiplier(row, inputs.settings) for row in weighers]
    return [(row, max if factor > 0 else min) for row, factor in zip(weighers, factors, strict=True) if factor]


def _iter_equal_costs(hosts: Indices, costs: Floats) -> Iterator[list[int]]:
    """Yield lists of hosts with equal costs, the lowest first. They are sorted only if the first list is not enough."""
    if len(hosts):
        own = costs[hosts]
        yield (cheapest := hosts[own == own.min()].tolist())
        others = hosts[np.argsort(own, kind="stable")[len(cheapest) :]].tolist()
        yield from (list(equal) for _, equal in groupby(others, key=costs.__getitem__))


def _prepare(filters: Sequence[Filter], request: Request) -> Checks:
    checks = []
    for row in filters:
        with as_no_valid_host("Filter", row.name):
            if (check := row.prepare(request)) is not None:
                checks.append((row.name, check))
    return checks


def _find_rejection(checks: Checks, state: HostState) -> str | None:
    name = ""
    try:
        for name, check in checks:
            if not (verdict := check(state)).passed:
                return f"{verdict} ({name})"
    except Exception:
        with as_no_valid_host("Filter", name):  # entered only now, because this runs for each host
            raise
    return None
