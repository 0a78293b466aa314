"""The scheduling requests of a plan's servers, and their candidate hosts, which equal requests share."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import field

import numpy as np
import numpy.typing as npt
from msgspec.structs import replace

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler import group_policies
from kilonova.scheduler.candidate_hosts import find_candidate_hosts, run_request_filters
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.dry_run.capacity import remove_candidate_limit
from kilonova.scheduler.filters.other_servers_filter import list_hinted_servers
from kilonova.scheduler.host_state import HostActivity, HostSnapshot
from kilonova.scheduler.pipeline_components import Pipeline, get_plugin_names
from kilonova.scheduler.pipeline_stages import get_destination_cell
from kilonova.scheduler.planner.host_model import HostModel, PlannedServer
from kilonova.scheduler.planner.placement_view import Claim, PlacementView
from kilonova.scheduler.request import Request, SchedulingContext, group_of
from kilonova.scheduler.settings import SchedulerSettings

Mask = npt.NDArray[np.bool_]
"""A truth value for each host."""


@dataclass(frozen=True, slots=True)
class PlanInputs:
    """The scheduler's data from which a plan is made.

    pipeline: the scheduler's real pipeline.
    load_context: returns the data of other services for a request spec.
    load_group: returns the (member, host) pairs of a server group.
    load_hosts: returns the hosts of servers.
    """

    pipeline: Pipeline
    settings: SchedulerSettings
    snapshot: HostSnapshot
    activity: HostActivity
    load_context: Callable[[RequestSpec], SchedulingContext]
    load_group: Callable[[str], Iterable[tuple[str, str]]]
    load_hosts: Callable[[Sequence[str]], Mapping[str, str]]


@dataclass(slots=True, eq=False)
class CandidateHosts:
    """The hosts that Placement offers for equal requests, with the results of filters that the planner keeps.

    claims: the allocation requests by host.
    query: what Placement was asked.
    refusal: why Placement offered no host before the plan; empty if it offered some.
    offered: the keys of `claims`.
    passing: those that pass the filters which no move affects; None until they have run.
    rejected_at: the version of each host at which it was found unsuitable.
    rejections: why, by host.
    """

    claims: dict[int, list[Claim]]
    query: str
    refusal: str
    offered: Mask
    rejected_at: npt.NDArray[np.int64]
    passing: Mask | None = None
    rejections: dict[int, str] = field(default_factory=dict)


def describe_refusal(error: Invalid) -> str:
    """Return the text of a scheduling error with its explanation for administrators."""
    return f"{error.text} {error.details.get('explanation', '')}".strip()


def has_network_constraints(networks: Iterable[Mapping[str, object]], settings: SchedulerSettings) -> bool:
    """Return whether a server's ports can affect which hosts accept it."""
    return settings.query_placement_for_routed_network_aggregates or any(
        entry.get("resource_request") or entry.get("vnic_type", "normal") != "normal" for entry in networks
    )


class Requests:
    """The builder of scheduling requests that assume the moves planned so far. It loads all data at most once.

    moved: the planned host of each server that the plan has moved.
    """

    def __init__(self, inputs: PlanInputs, placement: PlacementView, model: HostModel) -> None:
        self._inputs, self._placement, self._model = inputs, placement, model
        self._pipeline = dataclasses.replace(inputs.pipeline, client=placement)
        self._plugins = get_plugin_names(inputs.pipeline)
        self.moved: dict[str, str] = {}
        self._contexts: dict[Hashable, SchedulingContext] = {}
        self._groups: dict[str, list[tuple[str, str]]] = {}
        self._hinted: dict[tuple[str, ...], Mapping[str, str]] = {}
        self._by_spec: dict[int, CandidateHosts] = {}  # by the id of a spec, which its servers keep alive
        self._by_key: dict[Hashable, CandidateHosts] = {}

    def build(self, server: PlannedServer) -> Request:
        """Return a server's scheduling request. Raises NoValidHost if data that it needs does not exist."""
        inputs, spec, moved = self._inputs, server.spec, self.moved
        group, hosts_of = None, {}
        if spec.group is not None:
            if spec.group.uuid not in self._groups:
                self._groups[spec.group.uuid] = list(inputs.load_group(spec.group.uuid))
            group = group_of(spec, [(one, moved.get(one, host)) for one, host in self._groups[spec.group.uuid]])
        if hinted := tuple(list_hinted_servers(spec)):
            if hinted not in self._hinted:
                self._hinted[hinted] = inputs.load_hosts(hinted)
            hosts_of = {other: moved.get(other, host) for other, host in self._hinted[hinted].items()}
        key = spec.project_id, bool(spec.image.properties), self._get_network_key(server)
        if key not in self._contexts:
            self._contexts[key] = inputs.load_context(spec)
        return Request(spec, inputs.settings, inputs.snapshot, server.uuid, group, hosts_of, self._contexts[key])

    def _get_network_key(self, server: PlannedServer) -> str:
        return server.uuid if has_network_constraints(server.spec.requested_networks, self._inputs.settings) else ""

    def get_candidates(self, server: PlannedServer, request: Request) -> CandidateHosts:
        """Return the hosts that Placement offers for a server's request. Raises the errors of request filters."""
        if id(server.spec) not in self._by_spec:
            group_policies.check(request.group, self._plugins)
            additions = run_request_filters(self._pipeline, request, Trace(None, (server.uuid,), request.spec))
            shared = dataclasses.replace(request, spec=replace(request.spec, group=None, ignore_hosts=()))
            lists = self._pipeline.lists
            key = additions, self._get_network_key(server), lists.build_key("", shared) if lists else id(server.spec)
            if key not in self._by_key:
                self._by_key[key] = self._query(request)
            self._by_spec[id(server.spec)] = self._by_key[key]
        return self._by_spec[id(server.spec)]

    def _query(self, request: Request) -> CandidateHosts:
        trace, refusal, model = Trace(None, (request.server,), request.spec), "", self._model
        self._placement.responses.clear()
        try:
            find_candidate_hosts(self._pipeline, remove_candidate_limit(request), self._inputs.activity, trace)
        except NoValidHost as error:
            if trace.shortage is None:
                raise
            refusal = describe_refusal(error)
            self._placement.responses.clear()  # of the queries that explain the shortage
        by_root = self._placement.take_claims()
        cell, flavor, rows = get_destination_cell(request.spec), request.spec.flavor, self._inputs.snapshot.hosts
        too_full = {  # Placement's response lacks `max_unit`, which agents set to the host's physical size
            uuid: of_host
            for uuid, of_host in self._placement.build_claims_on_full_hosts(trace.query).items()
            if uuid in rows and flavor.vcpus <= rows[uuid].vcpus and flavor.memory_mb <= rows[uuid].memory_mb
        }
        claims = {
            host: of_host
            for uuid, of_host in (too_full | by_root).items()
            if (host := model.index_by_uuid.get(uuid)) is not None and cell in (None, model.states[host].cell_uuid)
        }
        offered = np.zeros(len(model.states), dtype=np.bool_)
        offered[list(claims)] = True
        return CandidateHosts(claims, trace.query, refusal, offered, np.full(len(model.states), -1))
