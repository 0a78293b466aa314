"""A cached list of filtered and weighed hosts, which later identical requests update incrementally.

A list is immutable. `HostList.refresh` returns a new list in which only changed hosts are filtered and weighed again. A
host has changed if its provider tree in Placement, compute node row, service liveness or recent claims have. If too
many hosts have changed, or a change affects all hosts, the list is rebuilt from scratch.

If the number of candidates is limited, a list can offer fewer than a new Placement query would: hosts that have filled
up stay in the list until they make up a tenth of it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from msgspec.structs import replace as change

from kilonova.clients import placement
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.scheduler.candidates import Candidates
from kilonova.scheduler.decision_trace import FilterResult, Trace
from kilonova.scheduler.host_state import HostActivity, HostSnapshot, HostState, build_states, liveness
from kilonova.scheduler.pipeline_stages import run_filters
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Check, Filter, Weigher
from kilonova.scheduler.request import Request, SchedulingContext
from kilonova.scheduler.verdict import Verdict, fail
from kilonova.scheduler.weighing import Ranking

MAX_AGE = 60.0
"""Maximum age of a list in seconds; an older list is rebuilt instead of updated."""
COMPARE_EVERY = 1.0
"""Seconds after which all hosts are compared with their rows again, because a service can go down without a change."""
_MIN_UPDATE_LIMIT = 20
"""A list is updated incrementally if at most this many hosts have changed, or at most a quarter of the list."""

WITHDRAWN = "allocation candidates"
"""The filter name under which a decision reports hosts that have stopped being candidates since the list was built."""
_NOT_OFFERED = fail("it is no candidate any more: its resources, traits, aggregates or service have changed")

FilterRejection = tuple[int, Verdict]
"""The index of the filter that rejected a host, and its verdict."""


@dataclass(frozen=True, slots=True)
class FilterResults:
    """The results of running all filters over the hosts of a cached host list.

    hosts: the host names.
    passing: indices of the hosts that passed.
    filters: each filter's result.
    dropped_by: for each host, the number (from 1) of the filter that rejected it, or 0.
    """

    hosts: tuple[str, ...]
    passing: list[int]
    filters: tuple[FilterResult, ...]
    dropped_by: bytes


@dataclass(frozen=True, slots=True)
class HostList:
    """A cached list of filtered and weighed hosts, shared by identical scheduling requests.

    Hosts are identified by their index in `states`.

    index_of: each host's index, by provider uuid.
    refusals: the filter rejections, by host index.
    made_at: when the list was built from scratch.
    looked_at: how many hosts the last update filtered and weighed again.
    limit: the maximum number of allocation candidates.
    position: a marker with which Placement is asked for later changes; None if the list cannot be updated.

    The inputs of the last update are kept to detect changes.

    snapshot: the hosts' database rows.
    around: the data from other services.
    activity: the recent claims.
    compared: the monotonic time of that update.
    """

    made_at: datetime
    looked_at: int
    position: int | None
    limit: int
    snapshot: HostSnapshot
    activity: HostActivity
    compared: float
    around: SchedulingContext
    candidates: Candidates
    states: list[HostState]
    index_of: Mapping[str, int]
    refusals: Mapping[int, FilterRejection]
    filtered: FilterResults
    ranking: Ranking

    def record_in(self, trace: Trace) -> None:
        """Copy the cached filter results into the trace of a scheduling request that reuses this host list."""
        filtered = self.filtered
        trace.hosts, trace.filters = filtered.hosts, list(filtered.filters)
        trace.dropped_by = bytearray(filtered.dropped_by)

    def refresh(
        self,
        filters: Sequence[Filter],
        weighers: Sequence[Weigher],
        request: Request,
        activity: HostActivity,
        response: placement.Candidates,
        candidates: Candidates,
    ) -> HostList | None:
        """Return a new host list in which changed hosts are filtered and weighed again; None if it must be rebuilt.

        response: Placement's changes since the list's last update.
        candidates: the allocation candidates parsed from that response.
        """
        snapshot = request.snapshot
        if snapshot.aggregates is not self.snapshot.aggregates or request.around != self.around:
            return None
        now = clock.monotonic()
        compare = snapshot is not self.snapshot or now - self.compared >= COMPARE_EVERY
        changed = {*(response.changed or ()), *_find_changed_claims(self.activity, activity)}
        if compare:
            changed.update(_find_changed_rows(self.states, snapshot, activity))
            if len(self.states) < self.limit:  # candidates whose compute service was not known yet
                changed.update((self.candidates.usages.keys() - self.index_of.keys()) & snapshot.hosts.keys())
        if len(changed) > max(_MIN_UPDATE_LIMIT, len(self.states) // 4):
            return None
        refreshed = replace(
            self,
            looked_at=len(changed),
            position=response.position,
            snapshot=snapshot,
            activity=activity,
            compared=now if compare else self.compared,
            candidates=self.candidates.with_changes(response.changed, candidates)
            if response.changed
            else self.candidates,
        )
        return refreshed._reevaluate(filters, weighers, request, sorted(changed)) if changed else refreshed

    def _reevaluate(
        self, filters: Sequence[Filter], weighers: Sequence[Weigher], request: Request, changed: Iterable[str]
    ) -> HostList | None:
        """Filter and weigh the changed providers again; return the new list, or None if it must be rebuilt."""
        usages = {uuid: usage for uuid in changed if (usage := self.candidates.usages.get(uuid)) is not None}
        new_states = {state.uuid: state for state in build_states(self.snapshot, usages, self.activity)}
        states, refusals, ranking = list(self.states), dict(self.refusals), self.ranking.copy()
        checks = prepare_checks(filters, request)
        for uuid in changed:
            if (index := self.index_of.get(uuid)) is None:
                continue
            state = new_states.pop(uuid, None)
            refusals.pop(index, None)
            if state is None:
                refusals[index] = len(filters), _NOT_OFFERED
                continue
            before, states[index] = states[index], state
            if state.host != before.host or state.aggregates is not before.aggregates:
                return None  # the node belongs to another host now, whose aggregates can have other multipliers
            ranking.update(request, index, state)
            if refusal := find_first_rejection(checks, state):
                refusals[index] = refusal
        withdrawn = sum(number == len(filters) for number, _ in refusals.values())
        if withdrawn > len(states) // 10:  # other hosts may take their places
            return None
        updated = replace(self, states=states, refusals=refusals, ranking=ranking)
        new_hosts = list(new_states.values())[: max(0, self.limit - len(states))]
        extended = updated._append_hosts(weighers, request, checks, new_hosts) if new_hosts else updated
        return None if extended is None else extended._update_filter_results(filters, self)

    def _append_hosts(
        self, weighers: Sequence[Weigher], request: Request, checks: Checks, new_hosts: Sequence[HostState]
    ) -> HostList | None:
        """Return a copy of the list with `new_hosts` filtered, weighed and appended.

        Returns None if a different set of weighers applies to the new hosts.
        """
        first, ranking = len(self.states), Ranking(weighers, request, new_hosts)
        if ranking.weighers != self.ranking.weighers:
            return None
        refusals = {
            index: refusal
            for index, state in enumerate(new_hosts, first)
            if (refusal := find_first_rejection(checks, state))
        }
        return replace(
            self,
            states=[*self.states, *new_hosts],
            index_of={**self.index_of, **{state.uuid: index for index, state in enumerate(new_hosts, first)}},
            refusals={**self.refusals, **refusals},
            ranking=self.ranking.concatenate(ranking),
        )

    def _update_filter_results(self, filters: Sequence[Filter], before: HostList) -> HostList:
        if self.refusals == before.refusals and len(self.states) == len(before.states):
            return self
        return replace(self, filtered=_build_filter_results([row.name for row in filters], self.states, self.refusals))


Checks = list[tuple[str, Check | None]]


def prepare_checks(filters: Iterable[Filter], request: Request) -> Checks:
    """Return the name of each filter and its check for this request; None for a filter that every host passes."""
    checks: Checks = []
    for row in filters:
        with as_no_valid_host("Filter", row.name):
            checks.append((row.name, row.prepare(request)))
    return checks


def find_first_rejection(checks: Checks, state: HostState) -> FilterRejection | None:
    """Return the index and verdict of the first filter that rejects the host; None if all filters pass it."""
    for number, (name, check) in enumerate(checks):
        if check is not None:
            with as_no_valid_host("Filter", name):
                verdict = check(state)
            if not verdict.passed:
                return number, verdict
    return None


class HostRechecker:
    """A final check of a host from a cached list just before it is claimed: all filters run on it again."""

    def __init__(self, filters: Iterable[Filter], request: Request, activity: HostActivity, trace: Trace) -> None:
        self._checks, self._trace = prepare_checks(filters, request), trace
        self._is_alive = liveness(request.snapshot, activity)
        self._results: dict[int, bool] = {}

    def passes(self, index: int, state: HostState) -> bool:
        """Return whether the host still passes all filters. A rejection is recorded in the trace."""
        passed = self._results.get(index)
        if passed is None:
            rejection = find_first_rejection(self._checks, change(state, alive=self._is_alive(state.row)))
            passed = self._results[index] = rejection is None
            if rejection is not None:
                number, verdict = rejection
                remaining = self._trace.filters[-1].after if self._trace.filters else len(self._trace.hosts)
                result = FilterResult(self._checks[number][0], remaining, remaining - 1)
                self._trace.filters.append(result)
                self._trace.drop(result, [(index, state.host, verdict)])
        return passed


def build(
    filters: Sequence[Filter],
    weighers: Sequence[Weigher],
    request: Request,
    activity: HostActivity,
    candidates: Candidates,
    states: list[HostState],
    position: int | None,
    trace: Trace,
) -> HostList:
    """Build a cacheable list of filtered and weighed hosts from all candidate hosts.

    position: a marker from Placement's response, with which Placement is later asked for changes only; None if the list
    cannot be updated.
    """
    trace.hosts, trace.dropped_by = tuple([state.row.host for state in states]), bytearray(len(states))
    passing = run_filters(filters, request, states, list(range(len(states))), trace)
    refusals = {
        index: (number, verdict)
        for number, result in enumerate(trace.filters)
        for index, (_, verdict) in zip(_list_rejected_by(trace.dropped_by, number), result.verdicts, strict=True)
    }
    return HostList(
        made_at=clock.utcnow(),
        looked_at=len(states),
        position=position,
        limit=request.candidate_limit,
        snapshot=request.snapshot,
        activity=activity,
        compared=clock.monotonic(),
        around=request.around,
        candidates=candidates,
        states=states,
        index_of={state.uuid: index for index, state in enumerate(states)},
        refusals=refusals,
        filtered=FilterResults(trace.hosts, passing, tuple(trace.filters), bytes(trace.dropped_by)),
        ranking=Ranking(weighers if passing else (), request, states),
    )


def _build_filter_results(
    names: Sequence[str], states: Sequence[HostState], refusals: Mapping[int, FilterRejection]
) -> FilterResults:
    verdicts: list[list[tuple[str, Verdict]]] = [[] for _ in range(len(names) + 1)]
    dropped_by = bytearray(len(states))
    for index, (number, verdict) in sorted(refusals.items()):
        verdicts[number].append((states[index].host, verdict))
        dropped_by[index] = min(number + 1, 255)
    results, remaining = [], len(states)
    for name, dropped in zip((*names, WITHDRAWN), verdicts, strict=True):
        if remaining and (dropped or name != WITHDRAWN):
            results.append(FilterResult(name, remaining, remaining - len(dropped), dropped))
            remaining -= len(dropped)
    passing = [index for index, number in enumerate(dropped_by) if not number]
    return FilterResults(tuple([state.row.host for state in states]), passing, tuple(results), bytes(dropped_by))


def _list_rejected_by(dropped_by: bytearray, number: int) -> Iterable[int]:
    return (index for index, by in enumerate(dropped_by) if by == number + 1)


def _find_changed_claims(before: HostActivity, now: HostActivity) -> Iterable[str]:
    """Return the providers whose recent, not yet reported resource claims differ between `before` and `now`."""
    old, new = before.unreported, now.unreported
    return [uuid for uuid in {**old, **new} if old.get(uuid) is not new.get(uuid)]


def _find_changed_rows(states: Iterable[HostState], snapshot: HostSnapshot, activity: HostActivity) -> Iterable[str]:
    """Return the hosts with a replaced or deleted database row, or with a compute service that went up or down."""
    rows, is_alive = snapshot.hosts, liveness(snapshot, activity)
    return [
        state.row.uuid
        for state in states
        if rows.get(state.row.uuid) is not state.row or is_alive(state.row) is not state.alive
    ]
