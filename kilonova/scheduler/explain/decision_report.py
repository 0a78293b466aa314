"""Converts a scheduling trace into the `Decision` record that is stored and shown to administrators.

Verdicts are grouped and formatted in the recorder's thread, after the caller has its response. Only the short
explanation of a failure is built earlier.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from kilonova.core.scheduling.decision import (
    ClaimSummary,
    Decision,
    FilterRound,
    FilterSummary,
    HostRejection,
    QueryAddition,
    Reason,
    Score,
)
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.claim import ClaimAttempt
from kilonova.scheduler.decision_trace import FilterResult, Trace
from kilonova.scheduler.explain.verdict_grouping import find_nearest_miss, group_verdicts, truncate

MAX_ATTEMPTS_STORED = 100
_MAX_QUERY, _MAX_TEXT = 4000, 1000  # characters


def build_decision(trace: Trace, at: datetime, scheduler: str = "") -> Decision:
    """Build the stored record of a scheduling decision from the trace collected during scheduling.

    scheduler: name of the scheduler that made the decision.
    """
    spec = trace.spec if isinstance(trace.spec, RequestSpec) else None
    return Decision(
        at=at,
        outcome=trace.outcome.value,
        scheduler=scheduler,
        project_id=spec.project_id if spec is not None else "",
        request_id=trace.request_id,
        servers=trace.servers,
        server_count=len(trace.servers),
        spec=spec,
        additions=tuple(QueryAddition(name, truncate(str(added), _MAX_TEXT)) for name, added in trace.additions),
        query=truncate(trace.query, _MAX_QUERY),
        candidates=trace.candidates,
        shortage=summarise_filter(trace.shortage) if trace.shortage is not None else None,
        known_hosts=len(trace.hosts),
        hosts=trace.hosts,
        rounds=_build_rounds(trace),
        weighers=trace.weighers,
        scores=tuple(
            Score(host, round(total, 6), tuple(round(part, 6) + 0.0 for part in parts))
            for host, total, parts in trace.scores
        ),
        tries=_build_attempts(trace.attempts),
        try_count=len(trace.attempts),
        winners={} if trace.failure else dict(trace.winners),
        released=tuple(dict.fromkeys(trace.winners.values()))[:MAX_ATTEMPTS_STORED] if trace.failure else (),
        alternates=trace.alternates,
        failure=truncate(trace.failure, _MAX_TEXT),
        explanation=truncate(trace.explanation, _MAX_TEXT),
        milliseconds={stage: round(seconds * 1000, 3) for stage, seconds in trace.seconds.items()},
        listed_at=trace.listed_at,
        looked_at=trace.looked_at,
        all_hosts=None if trace.all_hosts is None else max(trace.all_hosts, len(trace.hosts)),
        cause=truncate(trace.cause, _MAX_TEXT),
        owner_cause=trace.owner_cause,
    )


def summarise_filter(result: FilterResult) -> FilterSummary:
    """Return a filter's host counts before and after it ran, with its reasons for rejecting hosts."""
    first = tuple(HostRejection(host, truncate(str(verdict))) for host, verdict in result.reasons)
    return FilterSummary(result.name, result.before, result.after, group_reasons(result), first)


def group_reasons(result: FilterResult) -> tuple[Reason, ...]:
    """Return a filter's rejections, grouped by reason."""
    return group_verdicts(verdict for _, verdict in result.verdicts)


def _build_rounds(trace: Trace) -> tuple[FilterRound, ...]:
    """Return the filter results for the request's first server and, if scheduling failed, for the last one tried."""
    last = FilterRound(trace.server, tuple(map(summarise_filter, trace.filters)), bytes(trace.dropped_by))
    if trace.first is None:
        return (last,)
    first = FilterRound(
        trace.first.server, tuple(map(summarise_filter, trace.first.filters)), bytes(trace.first.dropped_by)
    )
    return (first, last) if trace.failure else (first,)


def _build_attempts(attempts: Sequence[ClaimAttempt]) -> tuple[ClaimSummary, ...]:
    return tuple(ClaimSummary(row.server, row.host, row.taken) for row in attempts[-MAX_ATTEMPTS_STORED:])


def explain_failure(trace: Trace, requested: int, placed: int) -> str:
    """Explain briefly why no host was found: the responsible stage or filter, its reasons and the closest host.

    requested: number of servers in the request.
    placed: number of them that have a host.
    """
    prefix = f"{placed} of {requested} servers found a host. " if requested > 1 else ""
    if not trace.candidates or trace.shortage is not None:
        return prefix + _explain_no_candidates(trace)
    if not trace.hosts:
        return (
            f"{prefix}Host states: no compute service is known for the {trace.candidates} candidates of Placement"
            " in an enabled cell that the server may use."
        )
    decisive = next((row for row in trace.filters if row.after == 0 and row.before), None)
    if decisive is not None:
        return (
            f"{prefix}Filters: {decisive.name} left none of "
            f"{_format_host_count(decisive.before)}. {_format_reasons(decisive)}"
        )
    if placed:
        return f"{prefix}Claim: none of {_format_host_count(len(trace.hosts))} has room for one more."
    tried = len({row.host for row in trace.attempts if not row.taken})
    return (
        f"{prefix}Claim: every host that passed was taken by somebody else in the "
        f"meantime ({_format_host_count(tried)} tried)."
    )


def _explain_no_candidates(trace: Trace) -> str:
    shortage = trace.shortage
    if shortage is None:
        return "Candidates: Placement could not answer the query; the scheduler's log says what it answered."
    if not shortage.before:
        return "Candidates: Placement has none, and no host has reported itself to the scheduler."
    return (
        f"Candidates: Placement has none of {_format_host_count(shortage.before)} for "
        f"the request. {_format_reasons(shortage)}"
    )


def _format_reasons(result: FilterResult) -> str:
    groups = "; ".join(f"{_format_host_count(row.hosts)}: {row.text}" for row in group_reasons(result)[:3]) + "."
    close = find_nearest_miss(result.verdicts) if len(result.verdicts) > 1 else None
    return groups if close is None else f"{groups} The nearest miss is {close[0]}: {close[1]}."


def _format_host_count(count: int) -> str:
    return "1 host" if count == 1 else f"{count} hosts"
