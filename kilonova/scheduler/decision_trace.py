"""The trace of a scheduling decision: hosts, filter verdicts, scores and claims, recorded while the decision is made.

Recording must be cheap. So it keeps one byte per host (the number of the filter that dropped it), the verdicts
unformatted, and only the best `MAX_SCORES` scores. `decision_report` formats a trace to store or show it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import field, fields
from datetime import datetime
from typing import Any, Protocol

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.decision import Outcome
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.group_policy import HostRefused
from kilonova.scheduler.claim import ClaimAttempt
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.related_hosts import RelatedHosts
from kilonova.scheduler.verdict import Verdict

MAX_REASONS = 20
MAX_SCORES = 50
MAX_RECENT_TRACES = 100


@dataclass(slots=True, eq=False)
class FilterResult:
    """The result of one filter run: host counts before and after, and the verdict for each rejected host."""

    name: str
    before: int
    after: int
    verdicts: list[tuple[str, Verdict]] = field(default_factory=list)

    @property
    def reasons(self) -> list[tuple[str, Verdict]]:
        """The first `MAX_REASONS` verdicts, each with its host name."""
        return self.verdicts[:MAX_REASONS]


@dataclass(frozen=True, slots=True)
class Round:
    """The filter results for one server of a scheduling request, which may ask for several servers."""

    server: str
    filters: list[FilterResult]
    dropped_by: bytearray


@dataclass(slots=True)
class Trace:
    """The record of one scheduling decision, filled in by each stage of the scheduler.

    server: the request's most recently scheduled server.
    filters: each filter's result for that server.
    dropped_by: for each host in `hosts`, the number (from 1) of the filter that rejected it; 0 if it passed.
    first: the filter results for the first server, if the request has several.
    scores: the best hosts, each with its total score and each weigher's share.
    seconds: the duration of each stage.
    shortage: the resources that each host lacks, if Placement returned no candidates.
    unknown_name: the trait or resource class for which Placement rejected the query.
    limited_for: the request's related hosts, if it has any and Placement's response has reached the limit.

    The scheduler may reuse a cached list of filtered and weighed hosts.

    listed_at: when that list was built.
    looked_at: how many of its hosts were filtered and weighed again.
    """

    request_id: str | None
    servers: tuple[str, ...]
    spec: Any
    additions: list[tuple[str, Additions]] = field(default_factory=list)
    query: str = ""
    candidates: int = 0
    hosts: tuple[str, ...] = ()
    dropped_by: bytearray = field(default_factory=bytearray)
    filters: list[FilterResult] = field(default_factory=list)
    weighers: tuple[str, ...] = ()
    scores: list[tuple[str, float, tuple[float, ...]]] = field(default_factory=list)
    attempts: list[ClaimAttempt] = field(default_factory=list)
    winners: dict[str, str] = field(default_factory=dict)
    alternates: tuple[str, ...] = ()
    outcome: Outcome = Outcome.PLACED
    failure: str = ""
    explanation: str = ""
    seconds: dict[str, float] = field(default_factory=dict)
    server: str = ""
    first: Round | None = None
    shortage: FilterResult | None = None
    listed_at: datetime | None = None
    looked_at: int = 0
    all_hosts: int | None = None
    cause: str = ""
    owner_cause: str = ""
    unknown_name: str | None = None
    limited_for: RelatedHosts | None = None

    def restart(self) -> None:
        """Reset the trace except for its timings, before scheduling is retried."""
        fresh = Trace(self.request_id, self.servers, self.spec, seconds=self.seconds)
        for trace_field in fields(fresh):
            setattr(self, trace_field.name, getattr(fresh, trace_field.name))

    def next_round(self, server: str) -> None:
        """Begin recording filter results for the request's next server; only the first server's are also kept."""
        if self.server:
            if self.first is None:
                self.first = Round(self.server, self.filters, self.dropped_by)
            self.filters, self.dropped_by = [], bytearray(len(self.hosts))
        self.server = server

    def drop(self, result: FilterResult, dropped: Iterable[tuple[int, str, Verdict]]) -> None:
        """Record the hosts that a filter rejected. `dropped` has (host index, host name, verdict) for each."""
        number, verdicts = min(self.filters.index(result) + 1, 255), result.verdicts
        for index, host, verdict in dropped:
            self.dropped_by[index] = number
            verdicts.append((host, verdict))

    @contextmanager
    def timed(self, stage: str) -> Iterator[None]:
        """Add the duration of the block to a stage."""
        started = clock.monotonic()
        try:
            yield
        finally:
            self.seconds[stage] = self.seconds.get(stage, 0.0) + clock.monotonic() - started

    def format_rejections(self) -> list[str]:
        """Return one line for each filter that rejected hosts, with its first reasons."""
        return [
            f"{row.name}: {row.before} → {row.after}" + "".join(f"; {host}: {verdict}" for host, verdict in row.reasons)
            for row in self.filters
            if row.after < row.before
        ]

    def __str__(self) -> str:
        timing = ", ".join(f"{stage} {seconds * 1000:.1f} ms" for stage, seconds in self.seconds.items())
        sizes = f"{len(self.servers)} servers, {self.candidates} candidates, {len(self.hosts)} hosts"
        lines = [
            f"decision for {sizes} ({timing})",
            *(f"{name} added {added}" for name, added in self.additions),
            f"query {self.query}",
            *self.format_rejections(),
            *(f"{host}: {total:.3f}" for host, total, _ in self.scores[:5]),
            f"winners {self.winners}; alternates {list(self.alternates)}; {self.failure or 'claimed'}",
        ]
        return "\n  ".join(lines)


_OUTCOMES = {NoValidHost: Outcome.NO_VALID_HOST, HostRefused: Outcome.OUTDATED}


def record_failure(trace: Trace, error: BaseException) -> None:
    """Record in the scheduling trace why scheduling failed.

    The error is stored as text, because the exception object would keep its stack frames in memory.
    """
    trace.failure = str(error) or type(error).__name__
    trace.outcome = next((outcome for kind, outcome in _OUTCOMES.items() if isinstance(error, kind)), Outcome.FAILED)
    if isinstance(error, NoValidHost):
        trace.explanation = str(error.details.get("explanation", "")) or trace.failure
        trace.cause, trace.owner_cause = error.details.get("cause", ""), error.details.get("owner_cause", "")


class TraceSink(Protocol):
    """A receiver of scheduling traces. `add` runs before the RPC reply is sent, so it must not block or raise."""

    def add(self, trace: Trace) -> None: ...


class RecentTraces:
    """An in-memory buffer of the newest traces, for a scheduler that does not store them."""

    def __init__(self, size: int = MAX_RECENT_TRACES) -> None:
        self._traces: deque[Trace] = deque(maxlen=size)

    def add(self, trace: Trace) -> None:
        """Add a trace; the oldest one is dropped when there are too many."""
        self._traces.append(trace)

    def list_newest_first(self) -> list[Trace]:
        """Return all traces, newest first."""
        return list(reversed(self._traces))

    def find_for_server(self, server: str) -> Trace | None:
        """Return the newest trace for a server."""
        return next((trace for trace in self.list_newest_first() if server in trace.servers), None)
