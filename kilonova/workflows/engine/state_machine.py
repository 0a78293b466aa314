"""The state machine of a workflow: pure functions that turn a checkpoint and an event into the next checkpoint.

A checkpoint is a workflow's stored progress: its state, the index of its current step, and a log. Normally the current
step is the one in progress. During a rollback, it is the next step to undo. When `log.end` is set, only the final
failure handler is left to run. Nothing here reads the clock or does I/O. Indexes refer to the `Plan`; `stored_steps`
converts them when another release has written the checkpoint.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Any, Literal

import msgspec

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, KilonovaError
from kilonova.db.queries.workflows.journal import FORMAT
from kilonova.workflows.engine.step import NOTHING, Alternates, Failure, Step, Workflow
from kilonova.workflows.engine.timeline import (
    CLEANUP,
    MAX_PERIODS,
    POLLING,
    Activity,
    Period,
    add_wait,
    shorten_failure,
)

CANCELLED = "cancelled"
"""Failure code of a cancelled workflow. No other candidate is tried after it."""

_IDLE = Activity()


class Rollback(msgspec.Struct, frozen=True, omit_defaults=True):
    """The extent of a workflow's rollback in progress.

    to: the index of the last step to undo.
    alternate: whether the steps may afterwards be retried with the next candidate, such as an alternate host.
    """

    to: int
    alternate: bool = False


class Log(msgspec.Struct, frozen=True, omit_defaults=True):
    """The details of a workflow's progress, stored as JSON in its database row.

    since: when the current step or undo began, in milliseconds since 1970; 0 before the first step.
    outputs: for each finished step, the values that it stored in the workflow's state.
    back: the rollback in progress, if any.
    end: the workflow's outcome; None until only its final failure handler is left to run.
    timeline: the timings of earlier tries of steps.
    activity: the timings of the current try.
    steps: the names of the steps that the stored indexes refer to; empty if release 0.2.0 or earlier wrote it.
    skipped: steps that a release added after the workflow had passed their place. They are not undone.
    """

    attempt: int = 1
    since: int = 0
    tries: int = 0
    outputs: dict[str, dict[str, Any]] = {}
    notes: dict[str, Any] = {}
    waits: tuple[tuple[str, str], ...] = ()
    back: Rollback | None = None
    failure: Failure | None = None
    end: Literal["", "undone", "failed"] = ""
    timeline: tuple[Period, ...] = ()
    activity: Activity = _IDLE
    steps: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    format: int = 0  # only in the stored text, so that it is never omitted as a default


class _Header(msgspec.Struct):
    """The format version of a workflow's stored JSON log: the one field that all versions have in common."""

    format: int = 1


class JournalNewer(Conflict):
    code = "journal_newer"
    message = (
        "The workflow's journal entry has format {found}, and this version of Kilonova reads formats up to {known}:"
        " a newer version wrote it, and a conductor of that version must finish it."
    )


class Checkpoint(msgspec.Struct, frozen=True):
    """The progress of a workflow, as the journal stores it."""

    state: str = "running"
    step: int = 0
    log: Log = Log()

    @property
    def fresh(self) -> bool:
        """Whether no step has been started yet."""
        return self.log.since == 0

    @property
    def ended(self) -> bool:
        return self.state in ("done", "undone", "failed")


@dataclass(frozen=True, slots=True)
class Plan:
    """A workflow as a flat list of steps.

    group: the indexes of the steps that are retried together on an alternate host (or other candidate); empty if there
        are none.
    last_return: the index of the step that is the point of no return. A failure after that step undoes nothing.
    """

    workflow: Workflow[Any, Any]
    steps: tuple[Step[Any, Any], ...]
    names: tuple[str, ...]
    group: range
    alternates: Alternates[Any, Any] | None
    last_return: int

    def is_in_alternates(self, step: int) -> bool:
        return step in self.group

    def is_past_last_return(self, step: int) -> bool:
        """Return whether a failure of this step ends the workflow without undoing anything."""
        return step > self.last_return


_ENCODER = msgspec.json.Encoder()
_DECODER, _HEADER_DECODER = msgspec.json.Decoder(Log), msgspec.json.Decoder(_Header)


def encode(log: Log, version: int = FORMAT) -> str:
    """Encode a workflow's progress log as JSON. version: the format version that a reader needs."""
    return _ENCODER.encode(msgspec.structs.replace(log, format=version)).decode()


def decode(text: str) -> Log:
    """Decode a workflow's progress log from JSON. Raises JournalNewer if a newer release has written it."""
    version = _HEADER_DECODER.decode(text).format
    if version > FORMAT:
        raise JournalNewer(found=version, known=FORMAT)
    return msgspec.structs.replace(_DECODER.decode(text), format=0)


def flatten(workflow: Workflow[Any, Any], without: Set[str] = frozenset()) -> Plan:
    """Return the plan of a workflow. without: the names of optional steps to leave out."""
    steps: list[Step[Any, Any]] = []
    group, alternates = range(0), None
    for item in workflow.steps:
        if isinstance(item, Alternates):
            inner = [step for step in item.steps if step.name not in without]
            group, alternates = range(len(steps), len(steps) + len(inner)), item
            steps.extend(inner)
        elif item.name not in without:
            steps.append(item)
    names = tuple(step.name for step in steps)
    last = names.index(workflow.last_return) if workflow.last_return else len(steps)
    return Plan(workflow, tuple(steps), names, group, alternates, last)


def start(checkpoint: Checkpoint, now: int) -> Checkpoint:
    """Return a workflow's progress (checkpoint) as it is when its first step starts."""
    return Checkpoint("running", 0, msgspec.structs.replace(checkpoint.log, since=now))


def adopt(plan: Plan, checkpoint: Checkpoint, now: int, outage: Exception | None = None) -> Checkpoint:
    """Return a workflow's progress (checkpoint) after a conductor has taken the workflow over.

    The current step's elapsed time is reset, because the workflow made no progress without an owner.
    outage: the error after which the same conductor tries again.
    """
    log = checkpoint.log
    if (outage or 0 <= checkpoint.step < len(plan.steps)) and log.since <= now:
        step = plan.steps[min(max(0, checkpoint.step), len(plan.steps) - 1)].name
        failure = to_failure(outage, step) if outage else None
        log = _append_period(log, build_period(log, step, "retried" if outage else "interrupted", now, failure))
    return Checkpoint(checkpoint.state, checkpoint.step, msgspec.structs.replace(log, since=now))


def finish_step(plan: Plan, checkpoint: Checkpoint, state: Any, now: int) -> Checkpoint:
    """Return the checkpoint after the current step has succeeded: the next step starts, or the workflow is done.

    state: the fields of the workflow's state that the step has set.
    """
    step = plan.steps[checkpoint.step]
    last = checkpoint.step + 1 == len(plan.steps)
    log = _advance_log(
        checkpoint,
        step.name,
        "done",
        now,
        outputs={**checkpoint.log.outputs, step.name: msgspec.to_builtins(state) or {}},
    )
    return Checkpoint("done" if last else "running", checkpoint.step if last else checkpoint.step + 1, log)


def fail_step(plan: Plan, checkpoint: Checkpoint, failure: Failure, now: int) -> Checkpoint:
    """Return a workflow's progress (checkpoint) after its current step has failed.

    The step's undo comes next or, past the point of no return, the workflow's failure handler. If the failure can be
    retried with another candidate, such as an alternate host, only the steps in the `Alternates` group are undone.
    """
    if checkpoint.log.back is None and plan.is_past_last_return(checkpoint.step):
        return Checkpoint(
            "undoing",
            checkpoint.step,
            _advance_log(checkpoint, failure.step, "failed", now, failure=failure, end="failed"),
        )
    retry = (
        plan.alternates is not None
        and plan.is_in_alternates(checkpoint.step)
        and _is_retriable(plan.alternates, failure)
    )
    back = Rollback(plan.group.start, True) if retry else Rollback(0)
    log = _advance_log(checkpoint, failure.step, "failed", now, failure=failure, back=back)
    return _skip_empty_undos(plan, Checkpoint("undoing", checkpoint.step, log))


def finish_undo(plan: Plan, checkpoint: Checkpoint, now: int, *, abandoned: bool = False) -> Checkpoint:
    """Return the checkpoint after the current step's undo has finished or was abandoned."""
    name = plan.steps[checkpoint.step].name
    log = _advance_log(checkpoint, name, "abandoned" if abandoned else "done", now)
    return _skip_empty_undos(plan, Checkpoint("undoing", checkpoint.step - 1, log))


def skip_undos(checkpoint: Checkpoint, now: int) -> Checkpoint:
    """Return the checkpoint of a rollback that stops here, and continues with the workflow's failure handler."""
    log = msgspec.structs.replace(checkpoint.log, since=now, tries=0, waits=(), back=Rollback(0), end="undone")
    return Checkpoint("undoing", -1, log)


def finish_cleanup(checkpoint: Checkpoint, now: int, failure: Failure | None = None) -> Checkpoint:
    """Return the last checkpoint of a failed workflow. failure: why its failure handler was given up."""
    log = checkpoint.log
    if log.tries:  # a handler that succeeds at once gets no entry
        log = _append_period(log, build_period(log, CLEANUP, "abandoned" if failure else "done", now, failure))
    return Checkpoint(log.end or "undone", max(0, checkpoint.step), log)


def get_position(step: int, log: Log) -> tuple[int, ...]:
    """Return numbers that rise with each step, undo and retry of a workflow, but not with a new owner or a wait."""
    if log.end:
        return log.attempt, 2, 0, log.tries
    return (log.attempt, 0, step, log.tries) if log.back is None else (log.attempt, 1, -step, log.tries)


def needs_candidate(checkpoint: Checkpoint) -> bool:
    """Return whether the steps of a failed attempt are all undone, so that the next alternate host can be tried."""
    back = checkpoint.log.back
    return back is not None and back.alternate and checkpoint.step < back.to


def start_next_attempt(plan: Plan, checkpoint: Checkpoint, now: int) -> Checkpoint:
    """Return a workflow's progress (checkpoint) at the start of its attempt on the next alternate host.

    The retried steps run again from the first, and their results from the failed attempt are dropped.
    """
    inner = {plan.steps[index].name for index in plan.group}
    outputs = {name: value for name, value in checkpoint.log.outputs.items() if name not in inner}
    log = msgspec.structs.replace(
        checkpoint.log,
        attempt=checkpoint.log.attempt + 1,
        outputs=outputs,
        skipped=tuple(name for name in checkpoint.log.skipped if name not in inner),
        back=None,
        failure=None,
        since=now,
        tries=0,
        waits=(),
    )
    return Checkpoint("running", plan.group.start, log)


def abandon_alternates(plan: Plan, checkpoint: Checkpoint) -> Checkpoint:
    """Return the checkpoint that rolls back the rest of a workflow, because no alternate host is left to try."""
    return _skip_empty_undos(
        plan, Checkpoint("undoing", checkpoint.step, msgspec.structs.replace(checkpoint.log, back=Rollback(0)))
    )


def park(checkpoint: Checkpoint, waits: tuple[tuple[str, str], ...], now: int) -> Checkpoint:
    """Return the checkpoint of a step that waits for the given events."""
    activity = add_wait(checkpoint.log.activity, waits[0][0] if waits else POLLING, now)
    return Checkpoint(
        "parked", checkpoint.step, msgspec.structs.replace(checkpoint.log, waits=waits, activity=activity)
    )


def update_activity(checkpoint: Checkpoint, **fields: Any) -> Checkpoint:
    """Return the checkpoint with updated timeline details (host, waits, phase timings) for the current step."""
    activity = msgspec.structs.replace(checkpoint.log.activity, **fields)
    return Checkpoint(checkpoint.state, checkpoint.step, msgspec.structs.replace(checkpoint.log, activity=activity))


def schedule_retry(checkpoint: Checkpoint, failure: Failure, now: int, since: int) -> Checkpoint:
    """Return the checkpoint for retrying a failed step, undo or failure handler at the time `since`."""
    log = _append_period(checkpoint.log, build_period(checkpoint.log, failure.step, "retried", now, failure))
    return Checkpoint(
        "parked", checkpoint.step, msgspec.structs.replace(log, waits=(), tries=log.tries + 1, since=since)
    )


def set_note(checkpoint: Checkpoint, key: str, value: Any) -> Checkpoint:
    """Return the checkpoint with a note (a key and value saved by a step) set, or removed if the value is None."""
    notes = {name: old for name, old in checkpoint.log.notes.items() if name != key}
    if value is not None:
        notes[key] = value
    return Checkpoint(checkpoint.state, checkpoint.step, msgspec.structs.replace(checkpoint.log, notes=notes))


def drop_undone_outputs(checkpoint: Checkpoint) -> Checkpoint:
    """Return the checkpoint of an ended workflow without the outputs of steps that were undone."""
    if checkpoint.state != "undone":
        return checkpoint
    return Checkpoint(checkpoint.state, checkpoint.step, msgspec.structs.replace(checkpoint.log, outputs={}))


def to_failure(error: BaseException, step: str, details: str = "") -> Failure:
    """Convert an exception to the form that the journal stores."""
    if isinstance(error, KilonovaError):
        code = getattr(error, "error_code", None) or error.code
        return Failure(step, code, error.text, error.status, bool(getattr(error, "retriable", False)), details)
    retriable = bool(getattr(error, "retriable", True))
    return Failure(step, "internal", f"{type(error).__name__}: {error}"[:1000], retriable=retriable, details=details)


def build_period(log: Log, step: str, result: str, now: int, failure: Failure | None = None) -> Period:
    """Return the timeline entry for the current try of a step, from its start until `now`."""
    activity = None if log.activity == _IDLE else log.activity
    spent, undo = max(0, now - log.since), log.back is not None
    if log.end:
        step, undo = CLEANUP, False
    return Period(step, result, log.since, spent, log.attempt, undo, activity, shorten_failure(failure))


def _append_period(log: Log, ended: Period, **changes: Any) -> Log:
    return msgspec.structs.replace(log, timeline=(*log.timeline, ended)[-MAX_PERIODS:], activity=_IDLE, **changes)


def _advance_log(checkpoint: Checkpoint, name: str, result: str, now: int, **changes: Any) -> Log:
    ended = build_period(checkpoint.log, name, result, now, changes.get("failure"))
    return _append_period(checkpoint.log, ended, since=now, tries=0, waits=(), **changes)


def _skip_empty_undos(plan: Plan, checkpoint: Checkpoint) -> Checkpoint:
    """Return a workflow's progress (checkpoint) with its rollback advanced past the steps with nothing to undo.

    If no step is left to undo, the workflow continues with its failure handler, or with the next alternate host.
    """
    back = checkpoint.log.back or Rollback(0)
    step = checkpoint.step
    while step >= back.to and (plan.steps[step].undo is NOTHING or plan.names[step] in checkpoint.log.skipped):
        step -= 1
    log = checkpoint.log
    if step < back.to and not back.alternate:
        log = msgspec.structs.replace(log, end="failed" if plan.workflow.irreversible else "undone")
    return Checkpoint("undoing", step, log)


def _is_retriable(alternates: Alternates[Any, Any], failure: Failure) -> bool:
    if failure.code == CANCELLED:
        return False
    return failure.retriable if alternates.retriable is None else alternates.retriable(failure)
