"""The timeline of a server action as a JSON document: timed entries, and a summary of failures and delays.

`kilonova story` and the web UI only display this document, so all its wording is written here. Host names and the
messages of internal errors are included only if the argument `internals` is set.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, replace
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any, Final

from kilonova.api.scheduler.decision_summary import summarize, summarize_for_owner
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.decision import Decision, Outcome
from kilonova.workflows.engine.state_machine import CANCELLED
from kilonova.workflows.engine.step import AWAITED_HOST, COMMAND, ENDED
from kilonova.workflows.engine.timeline import POLLING, Activity, Period
from kilonova.workflows.server_timeline import RUNNING, ActionTimeline, to_milliseconds

WAIT_LABELS: Final = {
    COMMAND: "the host",
    AWAITED_HOST: "a silent host",
    ENDED: "another action",
    POLLING: "a service",
    "network-vif-plugged": "the network",
    "volume-reimaged": "the volume",
    "accelerator-request-bound": "accelerators",
}
_MIN_WAIT_S: Final = 0.1
"""Waits shorter than this many seconds get no entry."""
_SLOW_S: Final = 1.0
"""The summary names the longest entry if it took at least this many seconds."""


@dataclass(frozen=True, slots=True)
class Entry:
    """One bar on the timeline of a server action, such as a workflow step or a wait.

    kind: "step", "undo" (a step's rollback) or "pause" (between steps). The kinds "decision", "wait" and "phase" are
        parts of the preceding step.
    start: seconds since the action began.
    text: an error message, or the outcome of a scheduling decision.
    decision: the id of the scheduling decision that the entry shows, if any.
    """

    kind: str
    name: str
    start: float
    seconds: float
    result: str = "done"
    attempt: int = 1
    host: str | None = None
    text: str | None = None
    decision: int | None = None


def format_action(timeline: ActionTimeline, server: str, *, internals: bool) -> dict[str, Any]:
    """Return the timeline of one server action as a JSON document.

    server: the server's UUID.
    internals: include host names and the messages of internal errors.
    """
    decisions = [_build_decision_entry(timeline, number, server, internals) for number in timeline.decisions]
    entries = list(_iter_entries(timeline, internals))
    for decision in decisions:
        entries.insert(_find_insert_index(decision, entries), decision)
    return {
        "action": timeline.name,
        "request_id": timeline.request_id,
        "started_at": clock.iso_z(datetime.fromtimestamp(timeline.start / 1000, UTC).replace(tzinfo=None)),
        "seconds": max(0, timeline.end - timeline.start) / 1000,
        "result": timeline.result,
        "summary": timeline.note
        or " ".join((*_describe_failures(timeline, entries, internals), *_describe_delays(entries))),
        "entries": [asdict(entry) for entry in entries],
    }


def _iter_entries(timeline: ActionTimeline, internals: bool) -> Iterator[Entry]:
    """Yield the timeline entries of the workflow steps, of their parts, and of the pauses between steps."""
    end, reason = timeline.start, "queued"
    for period in timeline.periods:
        if (pause := (min(period.start, timeline.end) - end) / 1000) >= _MIN_WAIT_S:
            yield Entry("pause", reason, (end - timeline.start) / 1000, pause, attempt=period.attempt)
        if period.start <= timeline.end:  # otherwise the retry has not started yet
            yield from _iter_step_entries(period, timeline.start, internals)
        end = period.start + period.milliseconds
        reason = "wait to retry" if period.result == "retried" else "queued"


def _iter_step_entries(period: Period, origin: int, internals: bool) -> Iterator[Entry]:
    activity = period.activity or Activity()
    step = Entry(
        kind="undo" if period.undo else "step",
        name=("undo " if period.undo else "") + period.step.replace("_", " "),
        start=max(0, period.start - origin) / 1000,
        seconds=period.milliseconds / 1000,
        result=period.result,
        attempt=period.attempt,
        host=_get_responsible_host(period) if internals else None,
        text=_format_error(period, internals),
    )
    yield step
    part = replace(step, result="done", text=None)
    for (event, since), (following, until) in pairwise((*activity.waits, ("", period.start + period.milliseconds))):
        if (seconds := (until - since) / 1000) >= _MIN_WAIT_S:
            name, start = f"wait for {WAIT_LABELS.get(event, event)}", (since - origin) / 1000
            result = RUNNING if period.result == RUNNING and not following else "done"
            yield replace(part, kind="wait", name=name, start=start, seconds=seconds, result=result)
    for name, spent in activity.phases.items():  # agents report how long a phase took, not when it began
        yield replace(part, kind="phase", name=name, seconds=spent / 1000)


def _get_responsible_host(period: Period) -> str | None:
    """Return the host that got a step's command, unless the step failed elsewhere. Commands fail with status 500."""
    failure = period.failure
    if period.activity is None or (failure and failure.status != 500 and failure.code != "host_silent"):
        return None
    return period.activity.host or None


def _format_error(period: Period, internals: bool) -> str | None:
    failure = period.failure
    if failure is None:
        return None
    if internals or failure.code == CANCELLED or failure.status in (403, 413):  # quotas and permissions
        return failure.text
    culprit = "The host" if _get_responsible_host(period) else "A service of the cloud"
    return f"{culprit} could not do it ({failure.code})."


def _build_decision_entry(timeline: ActionTimeline, number: int, server: str, internals: bool) -> Entry:
    decision = timeline.decisions[number]
    spent = int(sum(decision.milliseconds.values()))
    results: dict[str, str] = {Outcome.PLACED: "done", Outcome.OUTDATED: "retried"}
    return Entry(
        kind="decision",
        name="decision",
        start=max(0, to_milliseconds(decision.at) - spent - timeline.start) / 1000,
        seconds=spent / 1000,
        result=results.get(decision.outcome, "failed"),
        host=decision.winners.get(server) if internals else None,
        text=_explain_no_host(decision, internals),
        decision=number,
    )


def _explain_no_host(decision: Decision, internals: bool) -> str | None:
    if decision.outcome == Outcome.PLACED:
        return None
    return summarize(decision) if internals else summarize_for_owner(decision)


def _find_insert_index(decision: Entry, entries: list[Entry]) -> int:
    """Return where a scheduling decision belongs in a timeline: after the step that requested it, else last."""
    positions = [
        index for index, entry in enumerate(entries, 1) if entry.name == "schedule" and entry.start <= decision.start
    ]
    return max(positions, default=len(entries))


def _describe_failures(timeline: ActionTimeline, entries: list[Entry], internals: bool) -> Iterator[str]:
    """Yield summary sentences about the last failure, and about the attempt that succeeded after it."""
    failed = [entry for entry in entries if entry.text]
    if timeline.result == "cancelled":
        yield "A later action cancelled it."
    elif failed:
        last = next((entry for entry in reversed(failed) if entry.result == "failed"), failed[-1])
        same_name = [entry for entry in failed if entry.name == last.name]
        times = f" {len(same_name)} times" if len(same_name) > 1 else ""
        if last.kind != "decision":
            yield f"The step '{last.name}' failed{times}{_format_hosts(same_name)}:"
        yield f"{str(last.text).rstrip('.')}."
        if timeline.result == "done":
            later = [entry for entry in entries if entry.attempt > last.attempt]
            yield f"It then succeeded{_format_hosts(later) or (' on another host' if later else '')}."
    elif timeline.result == "failed":
        yield timeline.error if timeline.error and (internals or timeline.name == "crash") else "The action failed."


def _describe_delays(entries: list[Entry]) -> Iterator[str]:
    """Yield a summary sentence on the part of a server action that is still running, or else the slowest part."""
    if running := [entry for entry in entries if entry.result == RUNNING]:
        names = ", ".join(entry.name for entry in running)
        yield f"In progress for {running[-1].seconds:.1f} s{_format_hosts(running)}: {names}."
        return
    longest = max(entries, key=lambda entry: entry.seconds, default=None)
    if longest is not None and longest.seconds >= _SLOW_S:
        phases = (entry for entry in entries if entry.kind == "phase" and entry.seconds > longest.seconds / 2)
        cause = next(phases, longest)
        yield f"The longest part was '{cause.name}'{_format_hosts([cause])}: {cause.seconds:.1f} s."


def _format_hosts(entries: list[Entry]) -> str:
    hosts = dict.fromkeys(entry.host for entry in entries if entry.host)
    return f" on {', '.join(hosts)}" if hosts else ""
