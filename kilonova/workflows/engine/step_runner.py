"""Advances a workflow by one step: calls the step function, and commits the resulting progress.

Only one thread advances a workflow at a time. The functions return True if the workflow can continue immediately, and
False if it waits or has ended. LostWorkflow, and errors that the engine retries, are raised to the caller.
"""

from __future__ import annotations

import logging
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kilonova.core import clock, seeded_random, tracing
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries.workflows import journal as sql
from kilonova.sql.connection import Connection
from kilonova.sql.transient_errors import to_try_again
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.compensations import Compensations
from kilonova.workflows.engine.context import Recorder
from kilonova.workflows.engine.journal import WriteFailed, commit
from kilonova.workflows.engine.run import ActiveRun, now_ms
from kilonova.workflows.engine.state_machine import Checkpoint
from kilonova.workflows.engine.step import (
    CANCEL,
    HOOK_TRIES,
    Done,
    Failure,
    FailureHook,
    Outcome,
    Parked,
    Step,
    StepFailed,
    StopUndo,
    Write,
)

LOG = logging.getLogger(__name__)

WRITE_TRIES = 5
"""How often a step's SQL may fail because of a lost connection or a deadlock before the step counts as failed."""


class Cancelled(StepFailed):
    """The workflow was cancelled, for example by a later action on the same server."""

    code, message = state_machine.CANCELLED, "The operation was cancelled."


@dataclass(frozen=True, slots=True)
class EngineServices:
    """The workflow engine's components and callbacks that `run_step` uses.

    on_parked(run, waits, seconds, expired): arranges to wake a waiting workflow after `seconds`; `expired` says whether
    the wait has then timed out.
    on_ended: called after a workflow's last commit.
    unjournaled_s: how long a step may wait before the wait is written to the database.
    """

    api: Any
    recorder: Recorder
    journal: Callable[[str], sql.Journal]
    on_parked: Callable[[ActiveRun, Sequence[tuple[str, str]], float, bool], None]
    close_commands: Callable[[ActiveRun], None]
    compensations: Compensations
    on_ended: Callable[[ActiveRun, list[sql.WorkflowSummary]], None]
    unjournaled_s: float


def run_step(services: EngineServices, run: ActiveRun) -> bool:
    """Advance a workflow by running its next step, undo function or failure handler."""
    if (delay := _get_remaining_back_off(run)) > 0:
        services.on_parked(run, (), delay, True)
        return False
    run.entry.retry = None
    run.entry.source = run.entry.source or seeded_random.derive_source("workflow", run.id)
    with seeded_random.use(run.entry.source), _start_span(run):
        return _run_step(services, run)


def _get_remaining_back_off(run: ActiveRun) -> float:
    """Return the seconds until a failed try may be repeated, so that wake-ups do not use up the retries.

    A cancellation ends the back-off, and so does a new claim of the workflow.
    """
    if run.entry.retry is None or run.expired or _is_cancelled(run):
        return 0.0
    epoch, due = run.entry.retry
    return due - clock.monotonic() if epoch == run.entry.epoch else 0.0


def _start_span(run: ActiveRun) -> tracing.Span:
    """Start the span of one call of a step. A span of a whole step or workflow would be lost with its conductor."""
    if not tracing.is_enabled() or run.ctx.traceparent is None:
        return tracing.NO_SPAN
    if run.checkpoint.log.end:
        step = "end"
    elif state_machine.needs_candidate(run.checkpoint):
        step = "next candidate"
    else:
        step = ("undo " if run.undoing else "") + run.plan.steps[run.checkpoint.step].name
    attributes = {
        "kilonova.workflow.id": run.id,
        "kilonova.workflow.subject": run.subject,
        "openstack.request_id": run.ctx.request_id,
    }
    return tracing.start_span(f"{run.name}: {step}", run.ctx.traceparent, attributes)


def _run_step(services: EngineServices, run: ActiveRun) -> bool:
    if run.checkpoint.log.end:
        return _run_closing_hook(services, run)
    if state_machine.needs_candidate(run.checkpoint):
        return _try_next_candidate(services, run)
    step = run.plan.steps[run.checkpoint.step]
    run.compensations.clear()
    try:
        return _call_step(services, run, step)
    except Exception as error:
        services.compensations.begin(run, fenced=isinstance(error, sql.LostWorkflow))
        raise


def _call_step(services: EngineServices, run: ActiveRun, step: Step[Any, Any]) -> bool:
    try:
        if _is_cancelled(run):
            raise Cancelled()
        guard = run.plan.workflow.before_undo if run.undoing else None
        if isinstance(objection := guard(services.api, run) if guard else None, StopUndo):
            return _commit_transition(services, run, state_machine.skip_undos(run.checkpoint, now_ms()), ())
        outcome = objection or (step.undo if run.undoing else step.do)(services.api, run)
        return _handle_outcome(services, run, step, outcome)
    except sql.LostWorkflow:
        raise
    except WriteFailed as error:
        _raise_if_engine_retries(run, error.cause)
        return _handle_failure(services, run, step, error.cause)
    except Exception as error:
        _raise_if_engine_retries(run, error)
        return _handle_failure(services, run, step, error)


def fail_at_start(run: ActiveRun, error: Exception) -> Checkpoint:
    """Return the progress (checkpoint) that fails a new workflow because recording its instance action failed."""
    step = run.plan.steps[0]
    return state_machine.fail_step(
        run.plan, state_machine.start(run.checkpoint, now_ms()), _to_failure(error, step), now_ms()
    )


def _handle_outcome(services: EngineServices, run: ActiveRun, step: Step[Any, Any], outcome: Outcome[Any]) -> bool:
    if isinstance(outcome, Parked):
        return _park(services, run, outcome)
    run.record_report_phases()
    result: Done[Any] = outcome if isinstance(outcome, Done) else Done()
    if run.undoing:
        return _commit_undone(services, run, result.write)
    checkpoint = state_machine.finish_step(run.plan, run.checkpoint, result.state, now_ms())
    writes, records = [result.write], [_record_step(services, run, step, None)]
    checkpoint = _finish_at_once(services, run, checkpoint, writes, records, len(run.plan.steps))
    if checkpoint.ended:
        return _commit_done(services, run, checkpoint, writes, records)
    started = partial(services.recorder.step_started, run=run, step=run.plan.steps[checkpoint.step])
    return _commit_transition(services, run, checkpoint, (*writes, *records, started))


def begin(services: EngineServices, run: ActiveRun) -> tuple[Checkpoint, list[Write | None]]:
    """Return the first checkpoint of a new workflow, and the SQL for the transaction that claims it.

    The checkpoint is at the first step that cannot be finished at once, and at the last step at the latest.
    """
    writes: list[Write | None] = [partial(services.recorder.attempt_started, run=run)]
    records: list[Write] = []
    checkpoint = state_machine.start(run.checkpoint, now_ms())
    checkpoint = _finish_at_once(services, run, checkpoint, writes, records, len(run.plan.steps) - 1)
    started = partial(services.recorder.step_started, run=run, step=run.plan.steps[checkpoint.step])
    return checkpoint, [*writes, *records, started]


def _finish_at_once(
    services: EngineServices,
    run: ActiveRun,
    checkpoint: Checkpoint,
    writes: list[Write | None],
    records: list[Write],
    end: int,
) -> Checkpoint:
    """Finish the next steps before the index `end` for as long as they can share a transaction.

    Appends their SQL to `writes` and `records`, and returns the checkpoint after them.
    """
    while not checkpoint.ended and checkpoint.step < end:
        step = run.plan.steps[checkpoint.step]
        result = _try_at_once(services, run, step, checkpoint)
        if result is None:
            break
        checkpoint = state_machine.finish_step(run.plan, checkpoint, result.state, now_ms())
        writes.append(result.write)
        records.append(_record_step(services, run, step, None))
    return checkpoint


def _try_at_once(
    services: EngineServices, run: ActiveRun, step: Step[Any, Any], checkpoint: Checkpoint
) -> Done[Any] | None:
    """Try to complete the next workflow step in the current transaction, with the step's `at_once` function.

    This saves a commit. Returns the step's outcome, or None if the step must run normally.
    """
    if step.at_once is None:
        return None
    before = run.checkpoint
    run.checkpoint = checkpoint
    try:
        return None if _is_cancelled(run) else step.at_once(services.api, run)
    except Exception:
        return None  # do not fail the previous step: this step hits the error again when it runs normally
    finally:
        run.checkpoint = before


def _park(services: EngineServices, run: ActiveRun, parked: Parked) -> bool:
    waits = tuple((name, key) for name, key in parked.waits)
    if run.has_new_event(waits):
        return True  # the event arrived during the call: call the step again
    checkpoint = state_machine.park(run.checkpoint, waits, now_ms())
    if parked.write is None and run.elapsed < services.unjournaled_s:
        # A conductor that adopts the workflow calls the step again, whether the journal says "running" or "parked".
        run.checkpoint = checkpoint
        first = min(parked.seconds, services.unjournaled_s)
        services.on_parked(run, waits, first, first == parked.seconds)
    else:
        _commit_parked(services, run, checkpoint, waits, parked.seconds, parked.write)
    return False


def _commit_parked(
    services: EngineServices,
    run: ActiveRun,
    checkpoint: Checkpoint,
    waits: Sequence[tuple[str, str]],
    seconds: float,
    write: Write | None = None,
) -> None:
    commit(services.journal(run.database), run, checkpoint, wake_ms=int(seconds * 1000), writes=(write,))
    run.entry.failures = 0
    services.on_parked(run, waits, seconds, True)


def _commit_transition(
    services: EngineServices,
    run: ActiveRun,
    checkpoint: Checkpoint,
    writes: Sequence[Write | None],
    *,
    new_attempt: bool = False,
) -> bool:
    """Commit a workflow's progress from its current step to the next step, undo or end.

    new_attempt: also delete the events of the previous attempt.
    """
    consumed = run.list_consumed_events()
    others = commit(
        services.journal(run.database), run, checkpoint, consume=consumed, keep_events=not new_attempt, writes=writes
    )
    run.entry.failures = 0
    run.discard_events(consumed)
    if new_attempt:
        run.entry.stale = True
    services.close_commands(run)
    if checkpoint.ended:
        services.on_ended(run, others)
    return not checkpoint.ended


def _commit_done(
    services: EngineServices,
    run: ActiveRun,
    checkpoint: Checkpoint,
    writes: Sequence[Write | None],
    records: Sequence[Write],
) -> bool:
    """Finish a successful workflow: call its `on_done` hook, and commit all remaining SQL in one transaction."""
    hook, before = run.plan.workflow.on_done, run.checkpoint
    closing = None
    if hook is not None:
        # the hook reads the outputs of all steps from a run that has not ended
        run.checkpoint = Checkpoint(before.state, before.step, checkpoint.log)
        try:
            closing = hook(services.api, run)
        finally:
            run.checkpoint = before
    end = _record_end(services, run, None)
    return _commit_transition(services, run, checkpoint, (*writes, closing, *records, end))


def _handle_failure(services: EngineServices, run: ActiveRun, step: Step[Any, Any], error: Exception) -> bool:
    tracing.record_error(error)
    run.record_report_phases()
    tries = run.checkpoint.log.tries + 1
    if run.undoing:
        if tries < step.undo_tries:
            LOG.warning("undo of %s in %s %s failed, trying again: %s", step.name, run.name, run.id, error)
            return _park_for_retry(services, run, error, 60.0)
        LOG.error("undo of %s in %s %s is given up", step.name, run.name, run.id, exc_info=error)
        return _commit_undone(services, run, None, abandoned=True)
    if tries < _get_max_tries(services.api, step, error):
        LOG.info("step %s of %s %s failed, trying again: %s", step.name, run.name, run.id, error)
        return _park_for_retry(services, run, error, 30.0)
    failure = _to_failure(error, step)
    LOG.log(
        logging.INFO if isinstance(error, KilonovaError) else logging.ERROR,
        "step %s of %s %s failed: %s",
        step.name,
        run.name,
        run.id,
        error,
        exc_info=None if isinstance(error, KilonovaError) else error,
    )
    checkpoint = state_machine.fail_step(run.plan, run.checkpoint, failure, now_ms())
    return _commit_failure(services, run, checkpoint, _record_step(services, run, step, failure))


def _get_max_tries(api: Any, step: Step[Any, Any], error: Exception) -> int:
    """Return how many times a step may be tried in total when it fails with this error."""
    if getattr(error, "code", None) == state_machine.CANCELLED:
        return 1
    retries = step.retries(api) if step.retries else 0
    return max(1 + retries, step.tries if isinstance(error, Unavailable) else 1)


def _commit_failure(services: EngineServices, run: ActiveRun, checkpoint: Checkpoint, record: Write) -> bool:
    """Commit a step's failure, even if the instance action cannot be updated, as when the server is deleted."""
    try:
        return _commit_transition(services, run, checkpoint, (record,))
    except WriteFailed as error:
        _raise_if_engine_retries(run, error.cause)
        LOG.warning("%s %s: the failure could not be recorded: %s", run.name, run.id, error.cause)
        return _commit_transition(services, run, checkpoint, ())


def _park_for_retry(services: EngineServices, run: ActiveRun, error: Exception, max_delay: float) -> bool:
    services.close_commands(run)  # the next try sends a new command
    seconds = min(max_delay, 2.0 ** min(run.tries, 10))
    failure, now = state_machine.to_failure(error, run.step), now_ms()
    checkpoint = state_machine.schedule_retry(run.checkpoint, failure, now, now + int(seconds * 1000))
    _commit_parked(services, run, checkpoint, (), seconds)
    run.entry.retry = run.entry.epoch, clock.monotonic() + seconds
    return False


def _commit_undone(services: EngineServices, run: ActiveRun, write: Write | None, *, abandoned: bool = False) -> bool:
    checkpoint = state_machine.finish_undo(run.plan, run.checkpoint, now_ms(), abandoned=abandoned)
    return _commit_transition(services, run, checkpoint, (write,))


def _try_next_candidate(services: EngineServices, run: ActiveRun) -> bool:
    """Retry the undone steps with the next candidate (such as a host), or roll back further if none is left."""
    plan = run.plan
    try:
        another = plan.alternates is not None and plan.alternates.next_candidate(services.api, run)
    except Exception as error:
        _raise_if_engine_retries(run, error)
        LOG.exception("%s %s: asking for another candidate failed", run.name, run.id)
        another = False
    if not another:
        return _commit_transition(services, run, state_machine.abandon_alternates(plan, run.checkpoint), ())
    checkpoint = state_machine.start_next_attempt(plan, run.checkpoint, now_ms())
    record = _record_attempt_start(services.recorder, run, plan.steps[checkpoint.step])
    try:
        return _commit_transition(services, run, checkpoint, (record,), new_attempt=True)
    except WriteFailed as error:
        _raise_if_engine_retries(run, error.cause)
        LOG.warning("%s %s: another attempt could not be started: %s", run.name, run.id, error.cause)
        return _commit_transition(services, run, state_machine.abandon_alternates(plan, run.checkpoint), ())


def _run_closing_hook(services: EngineServices, run: ActiveRun) -> bool:
    """Call a failed workflow's failure handler (`on_failed` or `on_error`), and end the workflow."""
    workflow, log = run.plan.workflow, run.checkpoint.log
    failure = log.failure or Failure("", "internal", "The workflow failed.")
    hook: FailureHook[Any, Any] | None = workflow.on_failed
    if log.end == "failed":
        hook = workflow.on_error or workflow.on_failed
    record = _record_end(services, run, failure)
    try:
        write = hook(services.api, run, failure) if hook else None
        return _commit_transition(
            services, run, state_machine.finish_cleanup(run.checkpoint, now_ms()), (write, record)
        )
    except sql.LostWorkflow:
        raise
    except Exception as error:
        cause = error.cause if isinstance(error, WriteFailed) else error
        _raise_if_engine_retries(run, cause)
        tries = log.tries + 1
        if tries < HOOK_TRIES:
            LOG.warning("closing %s %s failed, trying again: %s", run.name, run.id, cause)
            return _park_for_retry(services, run, cause, 60.0)
        LOG.critical("closing %s %s is given up", run.name, run.id, exc_info=cause)
        checkpoint = state_machine.finish_cleanup(run.checkpoint, now_ms(), state_machine.to_failure(cause, run.step))
        return _commit_transition(services, run, checkpoint, ())


def _is_cancelled(run: ActiveRun) -> bool:
    if run.undoing or run.plan.is_past_last_return(run.checkpoint.step):
        return False
    return any(event.name == CANCEL and event.key == run.id for event in run.events)


def _raise_if_engine_retries(run: ActiveRun, error: Exception) -> None:
    """Re-raise a transient error that the engine retries without counting it against the step."""
    if should_retry(error, run.entry.failures):
        raise error


def should_retry(error: Exception, failures: int) -> bool:
    """Return whether the engine retries after this error without counting it as a failure of the step.

    The engine retries for as long as the machine is out of disk space or memory or the database is unreachable, and up
    to WRITE_TRIES times after other lost connections and deadlocks.

    failures: the number of consecutive such errors so far.
    """
    return to_try_again(error) is not None or (sql.is_transient(error) and failures < WRITE_TRIES)


def _to_failure(error: Exception, step: Step[Any, Any]) -> Failure:
    explanation = error.details.get("explanation") if isinstance(error, KilonovaError) else None
    expected = isinstance(error, KilonovaError) and error.status != 500
    details = explanation or ("" if expected else "".join(traceback.format_exception(error)))
    return state_machine.to_failure(error, step.name, str(details)[-4000:])


def _record_attempt_start(recorder: Recorder, run: ActiveRun, first: Step[Any, Any]) -> Write:
    def write(connection: Connection) -> None:
        recorder.attempt_started(connection, run)
        recorder.step_started(connection, run, first)

    return write


def _record_step(services: EngineServices, run: ActiveRun, step: Step[Any, Any], failure: Failure | None) -> Write:
    return lambda connection: services.recorder.step_finished(connection, run, step, failure)


def _record_end(services: EngineServices, run: ActiveRun, failure: Failure | None) -> Write:
    return lambda connection: services.recorder.workflow_finished(connection, run, run.plan.workflow, failure)
