"""The hosts of one kind of request, filtered and weighed, which later requests of the same kind begin with.

A list is immutable. `updated` makes the next one, in which only those hosts were filtered and weighed again that have
changed since: their provider trees in Placement, their rows, their service's liveness, or their unreported claims. It
gives up when too much has changed, or something that concerns all hosts. Then a new list is made of all hosts.

Where the number of candidates is limited, a list can have fewer of them than Placement's whole answer would: hosts that
have filled up keep their places until they are a tenth of the list.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from msgspec.structs import replace as change

from kilonova.clients import placement
from kilonova.core import clock
from kilonova.scheduler.candidates import Candidates
from kilonova.scheduler.host_state import HostActivity, HostState, Snapshot, build_states, liveness
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Check, Filter, Weigher
from kilonova.scheduler.request import Request, SchedulingContext
from kilonova.scheduler.stages import run_filters
from kilonova.scheduler.trace import FilterResult, Trace
from kilonova.scheduler.verdict import Verdict, fail
from kilonova.scheduler.weighing import Ranking

LASTS = 60.0
"""Seconds for which a list is updated, before it is made anew."""
COMPARE_EVERY = 1.0
"""Seconds after which all hosts are compared with their rows again, because a service can go down without a change."""
_FEW = 20
"""Number of changed hosts that are always updated; beyond that, at most a quarter of the list."""

WITHDRAWN = "allocation candidates"
"""The name under which a decision lists hosts that Placement offered when the list was made, and does not any more."""
_NOT_OFFERED = fail("it is no candidate any more: its resources, traits, aggregates or service have changed")

Refusal = tuple[int, Verdict]
"""The number of the filter that dropped a host, from 0, and its verdict."""


@dataclass(frozen=True, slots=True)
class Filtered:
    """The results of the filters in the form in which a decision records them. The fields are those of `Trace`.

    passing: indices of the hosts that passed.
    """

    hosts: tuple[str, ...]
    passing: list[int]
    filters: tuple[FilterResult, ...]
    dropped_by: bytes


@dataclass(frozen=True, slots=True)
class HostList:
    """See the module's docstring. Hosts are identified by their index in `states`.

    made_at: when all hosts were looked at. looked_at: number of hosts that the last update looked at. position: of
    Placement's answer, None if the list cannot be updated. limit: maximum number of candidates. snapshot, around,
    activity: what the hosts were compared with last; compared: when. index_of: by provider. refusals: by host.
    """

    made_at: datetime
    looked_at: int
    position: int | None
    limit: int
    snapshot: Snapshot
    activity: HostActivity
    compared: float
    around: SchedulingContext
    candidates: Candidates
    states: list[HostState]
    index_of: Mapping[str, int]
    refusals: Mapping[int, Refusal]
    filtered: Filtered
    ranking: Ranking

    def note(self, trace: Trace) -> None:
        """Record the results of the filters in the trace of a decision that begins with this list."""
        filtered = self.filtered
        trace.hosts, trace.filters = filtered.hosts, list(filtered.filters)
        trace.dropped_by = bytearray(filtered.dropped_by)

    def updated(
        self,
        filters: Sequence[Filter],
        weighers: Sequence[Weigher],
        request: Request,
        activity: HostActivity,
        answer: placement.Candidates,
        candidates: Candidates,
    ) -> HostList | None:
        """Return the list as of now, or None if it has to be made anew.

        answer: Placement's changes since `position`. candidates: those of the answer.
        """
        snapshot = request.snapshot
        if snapshot.aggregates is not self.snapshot.aggregates or request.around != self.around:
            return None
        now = clock.monotonic()
        compare = snapshot is not self.snapshot or now - self.compared >= COMPARE_EVERY
        changed = {*(answer.changed or ()), *_with_other_claims(self.activity, activity)}
        if compare:
            changed.update(_with_other_rows(self.states, snapshot, activity))
            if len(self.states) < self.limit:  # candidates whose compute service was not known yet
                changed.update((self.candidates.usages.keys() - self.index_of.keys()) & snapshot.hosts.keys())
        if len(changed) > max(_FEW, len(self.states) // 4):
            return None
        found = replace(
            self,
            looked_at=len(changed),
            position=answer.position,
            snapshot=snapshot,
            activity=activity,
            compared=now if compare else self.compared,
            candidates=self.candidates.updated(answer.changed, candidates) if answer.changed else self.candidates,
        )
        return found._renewed(filters, weighers, request, sorted(changed)) if changed else found

    def _renewed(
        self, filters: Sequence[Filter], weighers: Sequence[Weigher], request: Request, changed: Iterable[str]
    ) -> HostList | None:
        """Return the list after these providers were looked at again; None if it has to be made anew."""
        usages = {uuid: usage for uuid in changed if (usage := self.candidates.usages.get(uuid)) is not None}
        now = {state.uuid: state for state in build_states(self.snapshot, usages, self.activity)}
        states, refusals, ranking = list(self.states), dict(self.refusals), self.ranking.copy()
        checks = prepare(filters, request)
        for uuid in changed:
            if (index := self.index_of.get(uuid)) is None:
                continue
            state = now.pop(uuid, None)
            refusals.pop(index, None)
            if state is None:
                refusals[index] = len(filters), _NOT_OFFERED
                continue
            before, states[index] = states[index], state
            if state.host != before.host or state.aggregates is not before.aggregates:
                return None  # the node belongs to another host now, whose aggregates can have other multipliers
            ranking.update(request, index, state)
            if refusal := first_refusal(checks, state):
                refusals[index] = refusal
        withdrawn = sum(number == len(filters) for number, _ in refusals.values())
        if withdrawn > len(states) // 10:  # other hosts may take their places
            return None
        found = replace(self, states=states, refusals=refusals, ranking=ranking)
        more = list(now.values())[: max(0, self.limit - len(states))]
        longer = found._with_more(weighers, request, checks, more) if more else found
        return None if longer is None else longer._summarised(filters, self)

    def _with_more(
        self, weighers: Sequence[Weigher], request: Request, checks: Checks, more: Sequence[HostState]
    ) -> HostList | None:
        """Return the list with these hosts added; None if other weighers apply to them."""
        first, ranking = len(self.states), Ranking(weighers, request, more)
        if ranking.weighers != self.ranking.weighers:
            return None
        refusals = {
            index: refusal for index, state in enumerate(more, first) if (refusal := first_refusal(checks, state))
        }
        return replace(
            self,
            states=[*self.states, *more],
            index_of={**self.index_of, **{state.uuid: index for index, state in enumerate(more, first)}},
            refusals={**self.refusals, **refusals},
            ranking=self.ranking.followed_by(ranking),
        )

    def _summarised(self, filters: Sequence[Filter], before: HostList) -> HostList:
        if self.refusals == before.refusals and len(self.states) == len(before.states):
            return self
        return replace(self, filtered=_filtered([row.name for row in filters], self.states, self.refusals))


Checks = list[tuple[str, Check | None]]


def prepare(filters: Iterable[Filter], request: Request) -> Checks:
    """Return the name of each filter and its check for this request; None for a filter that every host passes."""
    found: Checks = []
    for row in filters:
        with as_no_valid_host("Filter", row.name):
            found.append((row.name, row.prepare(request)))
    return found


def first_refusal(checks: Checks, state: HostState) -> Refusal | None:
    """Return the first filter that drops the host, and why; None if it passes all of them."""
    for number, (name, check) in enumerate(checks):
        if check is not None:
            with as_no_valid_host("Filter", name):
                verdict = check(state)
            if not verdict.passed:
                return number, verdict
    return None


class PresentState:
    """Checks hosts of a list again before they are claimed: with all filters, and whether their service is up now."""

    def __init__(self, filters: Iterable[Filter], request: Request, activity: HostActivity, trace: Trace) -> None:
        self._checks, self._trace = prepare(filters, request), trace
        self._is_alive = liveness(request.snapshot, activity)
        self._results: dict[int, bool] = {}

    def passes(self, index: int, state: HostState) -> bool:
        """Return whether the host still passes. A refusal is recorded in the trace."""
        found = self._results.get(index)
        if found is None:
            refusal = first_refusal(self._checks, change(state, alive=self._is_alive(state.row)))
            found = self._results[index] = refusal is None
            if refusal is not None:
                number, verdict = refusal
                left = self._trace.filters[-1].after if self._trace.filters else len(self._trace.hosts)
                result = FilterResult(self._checks[number][0], left, left - 1)
                self._trace.filters.append(result)
                self._trace.drop(result, [(index, state.host, verdict)])
        return found


def make(
    filters: Sequence[Filter],
    weighers: Sequence[Weigher],
    request: Request,
    activity: HostActivity,
    candidates: Candidates,
    states: list[HostState],
    position: int | None,
    trace: Trace,
) -> HostList:
    """Filter and weigh all hosts. position: of Placement's answer, None if the list cannot be updated later."""
    trace.hosts, trace.dropped_by = tuple([state.row.host for state in states]), bytearray(len(states))
    passing = run_filters(filters, request, states, list(range(len(states))), trace)
    refusals = {
        index: (number, verdict)
        for number, result in enumerate(trace.filters)
        for index, (_, verdict) in zip(_dropped(trace.dropped_by, number), result.verdicts, strict=True)
    }
    return HostList(
        made_at=clock.utcnow(),
        looked_at=len(states),
        position=position,
        limit=request.settings.max_placement_results,
        snapshot=request.snapshot,
        activity=activity,
        compared=clock.monotonic(),
        around=request.around,
        candidates=candidates,
        states=states,
        index_of={state.uuid: index for index, state in enumerate(states)},
        refusals=refusals,
        filtered=Filtered(trace.hosts, passing, tuple(trace.filters), bytes(trace.dropped_by)),
        ranking=Ranking(weighers if passing else (), request, states),
    )


def _filtered(names: Sequence[str], states: Sequence[HostState], refusals: Mapping[int, Refusal]) -> Filtered:
    verdicts: list[list[tuple[str, Verdict]]] = [[] for _ in range(len(names) + 1)]
    dropped_by = bytearray(len(states))
    for index, (number, verdict) in sorted(refusals.items()):
        verdicts[number].append((states[index].host, verdict))
        dropped_by[index] = min(number + 1, 255)
    results, left = [], len(states)
    for name, dropped in zip((*names, WITHDRAWN), verdicts, strict=True):
        if left and (dropped or name != WITHDRAWN):
            results.append(FilterResult(name, left, left - len(dropped), dropped))
            left -= len(dropped)
    passing = [index for index, number in enumerate(dropped_by) if not number]
    return Filtered(tuple([state.row.host for state in states]), passing, tuple(results), bytes(dropped_by))


def _dropped(dropped_by: bytearray, number: int) -> Iterable[int]:
    return (index for index, by in enumerate(dropped_by) if by == number + 1)


def _with_other_claims(before: HostActivity, now: HostActivity) -> Iterable[str]:
    """Return the providers whose unreported claims differ."""
    old, new = before.unreported, now.unreported
    return [uuid for uuid in {**old, **new} if old.get(uuid) is not new.get(uuid)]


def _with_other_rows(states: Iterable[HostState], snapshot: Snapshot, activity: HostActivity) -> Iterable[str]:
    """Return the hosts whose row was replaced or deleted, or whose compute service went up or down."""
    rows, is_alive = snapshot.hosts, liveness(snapshot, activity)
    return [
        state.row.uuid
        for state in states
        if rows.get(state.row.uuid) is not state.row or is_alive(state.row) is not state.alive
    ]
