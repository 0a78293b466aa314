"""The scheduler service's RPC handlers, which run the pipeline on the cached hosts.

This module must not depend on its callers, nor on how servers are built.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from kilonova.bus.calls import (
    ComputeEligibility,
    Destinations,
    FilterList,
    HostsChanged,
    ListFilters,
    MeasureCapacity,
    PlanMoves,
    PlannedMoves,
    SelectDestinations,
    Simulate,
    SimulationResult,
)
from kilonova.cells import group_hosts
from kilonova.cells.cell_databases import Databases
from kilonova.core import clock, lazy_imports, liveness
from kilonova.core.context import Context
from kilonova.core.scheduling.capacity import Capacity
from kilonova.core.scheduling.eligibility import EligibilityMatrix, OmittedCounts
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.group_policy import HostRefused
from kilonova.core.scheduling.move_plan import PlannedRebalance, PlanRebalance
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler import pipeline_components
from kilonova.scheduler.claim import release
from kilonova.scheduler.decision_trace import RecentTraces, Trace, TraceSink, record_failure
from kilonova.scheduler.dry_run import eligibility
from kilonova.scheduler.filters.other_servers_filter import list_hinted_servers
from kilonova.scheduler.host_cache import HostCache
from kilonova.scheduler.host_state import HostActivity
from kilonova.scheduler.in_flight_claims import InFlightClaims
from kilonova.scheduler.notifications import DecisionNotifications
from kilonova.scheduler.outages import add_outage
from kilonova.scheduler.plugin_data_loading import ContextLoader, ExternalServices
from kilonova.scheduler.ranked_hosts_cache import HostListCache, IncrementalPlacementClient
from kilonova.scheduler.request import GroupState, Request, group_of
from kilonova.scheduler.settings import SchedulerSettings
from kilonova.scheduler.topology import requested_hardware

if TYPE_CHECKING:
    from kilonova.scheduler.host_selector import Selections

with lazy_imports.postpone():
    from kilonova.scheduler import pipeline
    from kilonova.scheduler.dry_run import capacity, filter_overrides, simulation
    from kilonova.scheduler.explain.decision_report import build_decision
    from kilonova.scheduler.planner import rebalancing, sequence
    from kilonova.scheduler.planner.requests import PlanInputs

LOG = logging.getLogger(__name__)

GROUP_ATTEMPTS = 100
"""Maximum repetitions of a decision whose host was refused because another scheduler placed members of the group."""


class _GroupLock:
    """The lock of one server group.

    users: number of threads that hold the lock or wait for it.
    """

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.users = 0


class GroupLocks:
    """Locks by server group uuid; a lock exists only while a thread uses it. Thread-safe.

    Without them, concurrent scheduling requests would choose the same host, and all but one would be rejected and
    retried. Between processes, `cells.group_hosts` rejects the later host choice instead.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._groups: dict[str, _GroupLock] = {}

    @contextmanager
    def hold(self, group: str) -> Iterator[None]:
        """Hold the group's lock for the block."""
        with self._lock:
            entry = self._groups.setdefault(group, _GroupLock())
            entry.users += 1
        try:
            with entry.lock:
                yield
        finally:
            with self._lock:
                entry.users -= 1
                if not entry.users:
                    del self._groups[group]


class Scheduler:
    """The scheduler service's RPC handlers, for the topic `scheduler` (see `bus/calls.py`). Thread-safe.

    find_deleted: a callback that returns which of the given servers are deleted or being deleted, so that their claims
        are released.
    traces: receives the trace of every scheduling decision.
    services: clients of the other OpenStack services that filters need data from.

    A server can be deleted during scheduling if this process stalls and the caller turns to another scheduler.
    """

    def __init__(
        self,
        databases: Databases,
        placement_client: IncrementalPlacementClient,
        settings: SchedulerSettings,
        find_deleted: Callable[[Sequence[str]], Iterable[str]] = lambda _servers: (),
        traces: TraceSink | None = None,
        services: ExternalServices = ExternalServices(),  # noqa: B008 (frozen)
        notifications: DecisionNotifications | None = None,
    ) -> None:
        self._settings, self._client, self._find_deleted = settings, placement_client, find_deleted
        self._databases, self._hosts = databases, HostCache(databases)
        self._group_locks = GroupLocks()
        self._in_flight = InFlightClaims()
        built = pipeline_components.build(
            settings, placement_client, self._hosts.find_hosts, partial(group_hosts.reserve, databases)
        )
        plugins = pipeline_components.get_plugin_names(built)
        self._pipeline = replace(built, lists=HostListCache(placement_client, (*built.filters, *built.weighers)))
        self._context = ContextLoader(databases, services, settings, plugins)
        self._services, self._eligibility_rows = services, eligibility.RowCalculator()
        self._down_time = liveness.get_down_time(settings.report_interval, settings.service_down_time)
        self.traces = traces if traces is not None else RecentTraces()
        self._notifications = notifications

    def select_destinations(self, ctx: Context, message: SelectDestinations) -> Destinations:
        """Find and claim hosts for a number of identical servers, either for all of them or for none.

        Raises NoValidHost if there are not enough hosts, and any error of the claim.
        """
        if not message.servers:
            return Destinations(())
        LOG.debug("Starting to schedule for instances: %s", message.servers)
        if self._notifications is not None:
            self._notifications.send("start", ctx, message)
        group = message.spec.group
        selections = self._decide(ctx, message) if group is None else self._decide_for_group(ctx, message, group.uuid)
        if self._notifications is not None:
            self._notifications.send("end", ctx, message)
        return Destinations(selections)

    def _decide_for_group(self, ctx: Context, message: SelectDestinations, group: str) -> Selections:
        """Schedule members of a server group, retrying if other members were placed concurrently."""
        with self._group_locks.hold(group):
            for _ in range(GROUP_ATTEMPTS):
                try:
                    return self._decide(ctx, message)
                except HostRefused as refusal:
                    LOG.info("Other members of the group were placed concurrently; retrying: %s", refusal)
            return self._decide(ctx, message)

    def _decide(self, ctx: Context, message: SelectDestinations) -> Selections:
        spec = message.spec
        trace = Trace(ctx.request_id, message.servers, spec)
        try:
            selections = pipeline.retry_with_all_hosts(partial(self._select, ctx, message, trace), trace)
        except BaseException as error:
            record_failure(trace, error)
            raise
        finally:
            self.traces.add(trace)
            LOG.debug("%s", trace)
        if message.operation == "build":
            self._release_deleted(message)
        for server, host in trace.winners.items():
            LOG.info("Server %s goes to %s", server, host)
        return selections

    def _select(self, ctx: Context, message: SelectDestinations, trace: Trace, all_hosts: bool) -> Selections:
        with self._in_flight.track_decision() as in_flight:
            with trace.timed("request"):
                request = self._build_request(ctx, message.spec)
            activity = self._get_activity()
            if message.operation == "rebuild":
                return pipeline.check_rebuild(self._pipeline, request, message.servers[0], activity, trace)
            try:
                selections = pipeline.select_destinations(
                    replace(self._pipeline, request_filters=()) if message.placed else self._pipeline,
                    request,
                    message.servers,
                    activity,
                    trace,
                    in_flight=in_flight,
                    alternates=message.alternates,
                    moving=message.operation == "move",
                    all_hosts=all_hosts,
                )
            except NoValidHost as error:
                raise add_outage(error, request, activity) from None
            providers = [row[0].provider_uuid for row in selections]
            self._hosts.add_claims(providers, message.spec.flavor, requested_hardware(message.spec, self._settings))
            return selections

    def _release_deleted(self, message: SelectDestinations) -> None:
        """Release the Placement claims of servers that were deleted while they were being scheduled."""
        deleted = list(self._find_deleted(message.servers))
        if deleted:
            LOG.warning("Servers %s were deleted while they were being scheduled", ", ".join(deleted))
            release(self._client, deleted)
            if message.spec.group is not None:
                group_hosts.release(self._databases.api, deleted)

    def _build_request(self, ctx: Context, spec: RequestSpec, loader: ContextLoader | None = None) -> Request:
        loader = loader or self._context
        return Request(
            spec,
            loader.settings,
            self._hosts.get_snapshot(),
            group=self._load_group(spec),
            hosts_of=self._hosts.get_server_hosts(list_hinted_servers(spec)),
            around=loader.load(ctx, spec),
        )

    def _get_activity(self) -> HostActivity:
        return HostActivity(
            self._hosts.get_unreported_claims(), partial(liveness.is_up, now=clock.utcnow(), down_time=self._down_time)
        )

    def _override_filters(self, filters: Mapping[str, bool]) -> tuple[pipeline_components.Pipeline, ContextLoader]:
        """Return a dry-run pipeline with the given filters enabled or disabled, and a matching context loader."""
        if not filters:
            return self._pipeline, self._context
        changed, settings = filter_overrides.apply_switches(self._pipeline, self._settings, filters)
        return changed, ContextLoader(
            self._databases, self._services, settings, pipeline_components.get_plugin_names(changed)
        )

    def simulate(self, ctx: Context, message: Simulate) -> SimulationResult:
        """Return the decision that the scheduler would make for these servers now. Nothing is claimed or stored."""
        trace = Trace(ctx.request_id, tuple(f"server-{number + 1}" for number in range(message.count)), message.spec)
        dry, loader = self._override_filters(message.filters)
        simulation.simulate(dry, lambda: self._build_request(ctx, message.spec, loader), self._get_activity, trace)
        return SimulationResult(build_decision(trace, clock.utcnow()))

    def plan_moves(self, ctx: Context, message: PlanMoves) -> PlannedMoves:
        """Choose destination hosts for a series of server migrations, without claiming the hosts."""
        return sequence.plan_moves(self._get_plan_inputs(ctx), message)

    def plan_rebalance(self, ctx: Context, message: PlanRebalance) -> PlannedRebalance:
        """Choose the migrations that spread or pack servers, without claiming their hosts."""
        return rebalancing.plan_rebalance(self._get_plan_inputs(ctx), message)

    def _get_plan_inputs(self, ctx: Context) -> PlanInputs:
        return PlanInputs(
            self._pipeline,
            self._settings,
            self._hosts.get_snapshot(),
            self._get_activity(),
            partial(self._context.load, ctx),
            partial(group_hosts.list_member_hosts, self._databases),
            self._hosts.get_server_hosts,
        )

    def capacity(self, ctx: Context, message: MeasureCapacity) -> Capacity:
        """Return how many more servers with this request spec fit. Nothing is claimed."""
        dry, loader = self._override_filters(message.filters)
        return capacity.measure(dry, self._build_request(ctx, message.spec, loader), self._get_activity())

    def compute_board(self, ctx: Context, message: ComputeEligibility) -> EligibilityMatrix:
        """Compute the eligibility matrix: which hosts of each aggregate accept each request.

        Raises EligibilityBusy if another matrix is being computed, and UnknownAggregate or UnknownPlugin for an unknown
        name.
        """
        dry, loader = self._override_filters(message.filters)

        def check(spec: RequestSpec) -> eligibility.HostRejections:
            request = self._build_request(Context(project_id=spec.project_id), spec, loader)  # as if that project asked
            return eligibility.find_rejected_hosts(dry, request, self._get_activity())

        columns, more = eligibility.build_columns(self._hosts.get_snapshot(), message.aggregates)
        rows = self._eligibility_rows.compute(message.subjects, columns, check)
        omitted = OmittedCounts(len(message.subjects) - len(rows), more)
        return EligibilityMatrix(
            tuple(column for column, _ in columns), rows, filter_overrides.list_switches(dry, loader.settings), omitted
        )

    def filters(self, _ctx: Context, _message: ListFilters) -> FilterList:
        """List the filters and request filters that a dry run can enable or disable."""
        return FilterList(filter_overrides.list_switches(self._pipeline, self._settings))

    def reload(self) -> None:
        """Make the scheduler reload all hosts of all cells before the next scheduling request."""
        self._hosts.invalidate(())

    def hosts_changed(self, _ctx: Context, changed: HostsChanged) -> None:
        """Mark the named hosts for reloading before the next scheduling request; an empty list means all hosts."""
        self._hosts.invalidate(changed.hosts)

    def _load_group(self, spec: RequestSpec) -> GroupState | None:
        return (
            None
            if spec.group is None
            else group_of(spec, group_hosts.list_member_hosts(self._databases, spec.group.uuid))
        )
