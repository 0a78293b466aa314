"""The eligibility matrix: which hosts of each aggregate (column) would accept each request (row).

Each row's request runs through the pipeline up to the weighers. A row costs one Placement query and one run of the
filters, regardless of the number of aggregates. A scheduler computes one matrix at a time, yields to other threads
between rows, and starts no row after `TIME_LIMIT` seconds.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency import run_token
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.humanize import format_count, format_list, to_natural_key
from kilonova.core.scheduling.eligibility import MAX_COLUMNS, Cell, Column, Rejection, Row, Subject
from kilonova.core.scheduling.errors import EligibilityBusy, NoValidHost, UnknownAggregate
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.candidate_hosts import find_candidate_hosts
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.dry_run.capacity import remove_candidate_limit
from kilonova.scheduler.explain import no_candidates
from kilonova.scheduler.explain.verdict_grouping import group_verdicts
from kilonova.scheduler.host_state import HostActivity, HostSnapshot, HostState, build_states
from kilonova.scheduler.pipeline_components import Pipeline
from kilonova.scheduler.pipeline_stages import run_filters
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import UNAVAILABLE, Verdict, fail

TIME_LIMIT = 5.0
_MAX_REASONS: Final = 5

HostRejections = dict[str, tuple[str, Verdict]]
"""By host: the name of the filter or service that rejects the host, and the reason."""
Columns = Sequence[tuple[Column, Sequence[str]]]
"""Each column with the names of its hosts."""


def build_columns(snapshot: HostSnapshot, names: Sequence[str] | None) -> tuple[Columns, int]:
    """Return the columns of the eligibility matrix, which shows the hosts per aggregate that accept a request.

    Each aggregate in `names` gets a column; with None, all aggregates do. A last column has the hosts outside all
    aggregates. Also returns the number of aggregates omitted because there were too many.

    Raises UnknownAggregate if a name does not exist.
    """
    hosts = {row.host for row in snapshot.hosts.values()}
    aggregates = {row.name: row for row in snapshot.aggregates.rows}
    selected = list(aggregates) if names is None else names
    columns = []
    for name in selected[:MAX_COLUMNS]:
        if name not in aggregates:
            raise UnknownAggregate(name=name)
        members = sorted(hosts & aggregates[name].hosts, key=to_natural_key)
        columns.append((Column(name, len(members), aggregates[name].metadata), members))
    others = sorted(hosts - snapshot.aggregates.by_host.keys(), key=to_natural_key)
    return [*columns, (Column(None, len(others), {}), others)], len(selected) - len(columns)


@dataclass(frozen=True)
class RowCalculator:
    """The calculator of the eligibility matrix, which shows the hosts of each aggregate that accept a request.

    Only one computation may run at a time.
    """

    _busy: threading.Lock = field(default_factory=threading.Lock)

    def compute(
        self, subjects: Sequence[Subject], columns: Columns, check: Callable[[RequestSpec], HostRejections]
    ) -> tuple[Row, ...]:
        """Compute one row of the eligibility matrix per request in `subjects`, stopping at the time limit.

        At least one row is computed. check: returns the hosts that reject a request spec. Raises EligibilityBusy if
        another computation is running.
        """
        if not self._busy.acquire(blocking=False):
            raise EligibilityBusy
        try:
            deadline, rows = clock.monotonic() + TIME_LIMIT, []
            for subject in subjects:
                rows.append(Row(subject.kind, subject.id, subject.name, _build_cells(subject, columns, check)))
                if clock.monotonic() >= deadline:
                    break
                run_token.yield_to_waiters()
            return tuple(rows)
        finally:
            self._busy.release()


def find_rejected_hosts(pipeline: Pipeline, request: Request, activity: HostActivity) -> HostRejections:
    """Return the hosts that would reject the request, each with the rejecting filter and its verdict.

    The filters also check hosts that Placement does not return, so that a lack of capacity does not hide a filter's
    rejection. Raises NoValidHost if the request fails before any host is checked.
    """
    request = remove_candidate_limit(request)
    trace = Trace(None, (request.server,), request.spec)
    offered: list[HostState] = []
    try:
        request, _, offered = find_candidate_hosts(pipeline, request, activity, trace)
    except NoValidHost:
        if trace.shortage is None:
            raise
    snapshot, names = request.snapshot, {state.host for state in offered}
    others = build_states(
        snapshot, {uuid: {} for uuid, row in snapshot.hosts.items() if row.host not in names}, activity
    )
    states = [*offered, *others]
    trace.dropped_by = bytearray(len(states))
    alive = run_filters(pipeline.filters, request, states, list(range(len(states))), trace)
    results = [no_candidates.explain_shortage(trace.query, snapshot), *trace.filters] if others else trace.filters
    rejections = {host: (result.name, verdict) for result in results for host, verdict in result.verdicts}
    for name, added in reversed(trace.additions):
        rejections |= {host: (name, verdict) for host, verdict in _find_excluded_hosts(added, others, snapshot).items()}
    passing = {states[index].host for index in alive if index < len(offered)}
    return {host: rejection for host, rejection in rejections.items() if host not in passing}


def _find_excluded_hosts(added: Additions, states: Sequence[HostState], snapshot: HostSnapshot) -> dict[str, Verdict]:
    """Return a rejection reason for each host that a request filter's aggregate constraints (`added`) exclude."""
    aggregates = snapshot.aggregates.rows
    verdicts: dict[str, Verdict] = {}
    for uuids in added.aggregates:
        allowed = [row for row in aggregates if row.uuid in uuids]
        verdict = fail("the request is confined to the aggregates {}", format_list([row.name for row in allowed]))
        verdicts |= {state.host: verdict for state in states if not any(state.host in row.hosts for row in allowed)}
    if added.forbidden_aggregates:
        for state in states:
            if closed := [row.name for row in state.aggregates if row.uuid in added.forbidden_aggregates]:
                verdicts[state.host] = fail("its aggregate {} is reserved for other requests", closed[0])
    return verdicts


def _build_cells(
    subject: Subject, columns: Columns, check: Callable[[RequestSpec], HostRejections]
) -> tuple[Cell, ...]:
    if subject.spec is None:
        return _build_blocked_cells(columns, "Compute API", subject.refusal)
    try:
        rejected = check(subject.spec)
    except Invalid as error:
        reason = error.details.get("explanation") or error.details.get("reason") or error.text
        return _build_blocked_cells(columns, "Scheduler", str(reason))
    return tuple(_build_cell(hosts, rejected) for _, hosts in columns)


def _build_blocked_cells(columns: Columns, by: str, reason: str) -> tuple[Cell, ...]:
    rejection = by, fail("{}", reason.rstrip("."))
    return tuple(_build_cell(hosts, dict.fromkeys(hosts, rejection)) for _, hosts in columns)


def _build_cell(hosts: Sequence[str], rejected: Mapping[str, tuple[str, Verdict]]) -> Cell:
    if not hosts:
        return Cell("empty", 0, "There are no hosts here.")
    verdicts: dict[str, list[Verdict]] = {}
    for by, verdict in (rejected[host] for host in hosts if host in rejected):
        verdicts.setdefault(by, []).append(verdict)
    if not verdicts:
        return Cell("allowed", len(hosts), "Every host has room and passes all filters.")
    rejections = [
        Rejection(by, row.hosts, row.text, row.text.startswith(UNAVAILABLE))
        for by, filter_verdicts in verdicts.items()
        for row in group_verdicts(filter_verdicts)
    ]
    reasons = tuple(sorted(rejections, key=lambda row: -row.hosts)[:_MAX_REASONS])
    passing = len(hosts) - sum(row.hosts for row in rejections)
    full = any(map(no_candidates.lacks_room, verdicts.get(no_candidates.NAME, ())))
    text = " ".join(f"{row.by} rejects {format_count(row.hosts, 'host')}: {row.text}." for row in reasons[:2])
    return Cell("partly" if passing else "full" if full else "blocked", passing, text, reasons)
