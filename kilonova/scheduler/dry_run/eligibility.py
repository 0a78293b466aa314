"""Computes the board "who may land where": each row's request runs through the pipeline up to the weighers.

A row costs one query to Placement and one run of the filters, whatever the number of aggregates. A scheduler computes
one board at a time, lets other threads work between the rows, and starts no row after `SECONDS`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency import run_token
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.eligibility import MOST_COLUMNS, Cell, Column, Rejection, Row, Subject
from kilonova.core.scheduling.errors import BoardBusy, NoValidHost, UnknownAggregate
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.wording import counted, listed
from kilonova.scheduler.candidate_hosts import candidate_hosts
from kilonova.scheduler.dry_run.capacity import with_all_hosts
from kilonova.scheduler.explain import no_candidates
from kilonova.scheduler.explain.grouping import grouped
from kilonova.scheduler.host_state import HostActivity, HostState, Snapshot, build_states
from kilonova.scheduler.parts import Pipeline
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.request import Request
from kilonova.scheduler.stages import run_filters
from kilonova.scheduler.trace import Trace
from kilonova.scheduler.verdict import Verdict, fail

SECONDS = 5.0
_MOST_REASONS: Final = 5

Rejected = dict[str, tuple[str, Verdict]]
"""By host: the name of the filter or service that rejects it, and the reason."""
Columns = Sequence[tuple[Column, Sequence[str]]]
"""Each column with the names of its hosts."""


def columns_of(snapshot: Snapshot, names: Sequence[str] | None) -> tuple[Columns, int]:
    """Return the named aggregates, or the first ones, then the hosts in none; and the number of aggregates left out.

    Raises UnknownAggregate.
    """
    hosts = {row.host for row in snapshot.hosts.values()}
    aggregates = {row.name: row for row in snapshot.aggregates.rows}
    wanted = list(aggregates) if names is None else names
    columns = []
    for name in wanted[:MOST_COLUMNS]:
        if name not in aggregates:
            raise UnknownAggregate(name=name)
        members = sorted(hosts & aggregates[name].hosts)
        columns.append((Column(name, len(members), aggregates[name].metadata), members))
    others = sorted(hosts - snapshot.aggregates.by_host.keys())
    return [*columns, (Column(None, len(others), {}), others)], len(wanted) - len(columns)


@dataclass(frozen=True)
class BoardRows:
    """Computes the rows of one board at a time."""

    _busy: threading.Lock = field(default_factory=threading.Lock)

    def compute(
        self, subjects: Sequence[Subject], columns: Columns, check: Callable[[RequestSpec], Rejected]
    ) -> tuple[Row, ...]:
        """Return the rows for which there is time, at least one. Raises BoardBusy."""
        if not self._busy.acquire(blocking=False):
            raise BoardBusy
        try:
            deadline, rows = clock.monotonic() + SECONDS, []
            for subject in subjects:
                rows.append(Row(subject.kind, subject.id, subject.name, _cells(subject, columns, check)))
                if clock.monotonic() >= deadline:
                    break
                run_token.let_others()
            return tuple(rows)
        finally:
            self._busy.release()


def rejected_hosts(pipeline: Pipeline, request: Request, activity: HostActivity) -> Rejected:
    """The hosts that would not get the server. Raises NoValidHost if the request fails before hosts are compared.

    The filters also check the hosts that Placement does not offer, so that a full host does not hide a rule.
    """
    request = with_all_hosts(request)
    trace = Trace(None, (request.server,), request.spec)
    offered: list[HostState] = []
    try:
        request, _, offered = candidate_hosts(pipeline, request, activity, trace)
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
    results = [no_candidates.shortage(trace.query, snapshot), *trace.filters] if others else trace.filters
    found = {host: (result.name, verdict) for result in results for host, verdict in result.verdicts}
    for name, added in reversed(trace.additions):
        found |= {host: (name, verdict) for host, verdict in _kept_out(added, others, snapshot).items()}
    passing = {states[index].host for index in alive if index < len(offered)}
    return {host: why for host, why in found.items() if host not in passing}


def _kept_out(added: Additions, states: Sequence[HostState], snapshot: Snapshot) -> dict[str, Verdict]:
    """The hosts that Placement does not offer because of the aggregates that a request filter added to the query."""
    aggregates = snapshot.aggregates.rows
    found: dict[str, Verdict] = {}
    for uuids in added.aggregates:
        allowed = [row for row in aggregates if row.uuid in uuids]
        verdict = fail("the request is confined to the aggregates {}", listed([row.name for row in allowed]))
        found |= {state.host: verdict for state in states if not any(state.host in row.hosts for row in allowed)}
    if added.forbidden_aggregates:
        for state in states:
            if closed := [row.name for row in state.aggregates if row.uuid in added.forbidden_aggregates]:
                found[state.host] = fail("its aggregate {} is reserved for other requests", closed[0])
    return found


def _cells(subject: Subject, columns: Columns, check: Callable[[RequestSpec], Rejected]) -> tuple[Cell, ...]:
    if subject.spec is None:
        return _all_blocked(columns, "Compute API", subject.refusal)
    try:
        rejected = check(subject.spec)
    except Invalid as error:
        reason = error.details.get("explanation") or error.details.get("reason") or error.text
        return _all_blocked(columns, "Scheduler", str(reason))
    return tuple(_cell(hosts, rejected) for _, hosts in columns)


def _all_blocked(columns: Columns, by: str, reason: str) -> tuple[Cell, ...]:
    why = by, fail("{}", reason.rstrip("."))
    return tuple(_cell(hosts, dict.fromkeys(hosts, why)) for _, hosts in columns)


def _cell(hosts: Sequence[str], rejected: Mapping[str, tuple[str, Verdict]]) -> Cell:
    if not hosts:
        return Cell("empty", 0, "There are no hosts here.")
    verdicts: dict[str, list[Verdict]] = {}
    for by, verdict in (rejected[host] for host in hosts if host in rejected):
        verdicts.setdefault(by, []).append(verdict)
    if not verdicts:
        return Cell("allowed", len(hosts), "Every host has room and passes all filters.")
    found = [Rejection(by, row.hosts, row.text) for by, own in verdicts.items() for row in grouped(own)]
    reasons = tuple(sorted(found, key=lambda row: -row.hosts)[:_MOST_REASONS])
    passing = len(hosts) - sum(row.hosts for row in found)
    full = any(map(no_candidates.lacks_room, verdicts.get(no_candidates.NAME, ())))
    text = " ".join(f"{row.by} rejects {counted(row.hosts, 'host')}: {row.text}." for row in reasons[:2])
    return Cell("partly" if passing else "full" if full else "blocked", passing, text, reasons)
