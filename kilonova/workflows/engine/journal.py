"""Stores workflow progress (checkpoints) in the database journal.

Each checkpoint is committed in one transaction with the step's own SQL and the updates to task_state and instance
actions.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from datetime import datetime

from kilonova.core import clock
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows import journal_statements
from kilonova.sql.connection import Connection
from kilonova.sql.open_transaction import share_with_reads
from kilonova.workflows.engine import state_machine, stored_steps
from kilonova.workflows.engine.run import ActiveRun, Entry, now_ms
from kilonova.workflows.engine.state_machine import Checkpoint, Plan
from kilonova.workflows.engine.step import ENDED, UnknownWorkflow, Write

LOG = logging.getLogger(__name__)


class WriteFailed(Exception):
    """A workflow step's database write failed with the exception `cause`, and was rolled back.

    The write was the step's own SQL, or the update of the server's instance action records.
    """

    def __init__(self, cause: Exception) -> None:
        super().__init__(str(cause))
        self.cause = cause


def commit(
    journal: sql.Journal,
    run: ActiveRun,
    checkpoint: Checkpoint,
    *,
    wake_ms: int | None = None,
    consume: Sequence[int] = (),
    keep_events: bool = True,
    writes: Sequence[Write | None] = (),
) -> list[sql.WorkflowSummary]:
    """Store a workflow's progress (`checkpoint`), and run the SQL callbacks `writes` in the same transaction.

    wake_ms: the timeout of a waiting workflow, in milliseconds from now.
    consume: ids of events to delete.

    If this checkpoint ends the workflow, returns the other unfinished workflows on the same object (usually a server).
    Raises LostWorkflow, WriteFailed or a database error; `run` then keeps its previous checkpoint.
    """
    before, others, now = run.checkpoint, [], clock.utcnow()
    run.checkpoint = checkpoint  # before the writes, which read the new state from the run
    try:
        with journal.database.write() as connection:
            _write_checkpoint(journal, connection, run, checkpoint, wake_ms, now)
            journal.consume(connection, consume)
            if not keep_events:
                journal.delete_events(connection, run.subject, keep=("cancel", "ended"))
            for write in writes:
                _execute(write, connection)
            if checkpoint.ended:
                others = _publish_end(journal, connection, run)
    except BaseException:
        run.checkpoint = before
        raise
    run.entry.written_at = now
    return others


def claim(
    journal: sql.Journal,
    entry: Entry,
    new_run: Callable[[sql.Row], ActiveRun | None],
    begin: Callable[[ActiveRun], tuple[Checkpoint, Sequence[Write | None]]],
) -> ActiveRun | None:
    """Make this conductor the owner of a workflow, and start the first step if the workflow is new.

    The workflow's ownership epoch is incremented, which blocks writes by earlier owners. new_run: builds the in-memory
    workflow from its database row. begin: returns a new workflow's first checkpoint, and the SQL that goes with it.

    Returns None if the workflow has ended, may not start yet or has a live owner, or if `new_run` returns None. After
    an error the owner is unchanged.
    """
    with journal.database.write() as connection, share_with_reads():
        row = journal.claim(connection, entry.id)
        run = None if row is None else new_run(row)
        if row is None or run is None:
            return None
        checkpoint, writes = (
            begin(run)
            if run.checkpoint.fresh
            else (state_machine.adopt(run.plan, run.checkpoint, now_ms(), entry.outage), ())
        )
        run.checkpoint = checkpoint
        log = stored_steps.encode(run.name, run.plan, checkpoint)
        entry.written_at = now = clock.utcnow()
        epoch = journal.take_ownership(connection, row, state=checkpoint.state, step=checkpoint.step, log=log, at=now)
        entry.epoch = epoch  # the recorder may read it; the caller resets it after an error
        for write in writes:
            _execute(write, connection)
    entry.outage = None
    return run


def reload(journal: sql.Journal, entry: Entry, new_run: Callable[[sql.Row], ActiveRun | None]) -> ActiveRun | None:
    """Load a workflow that this conductor owns. Raises LostWorkflow if another conductor has taken it over."""
    with journal.database.read() as connection:
        row = journal.load(connection, entry.id)
    if row is None or row.owner != journal.me or row.epoch != entry.epoch or row.state not in journal_statements.LIVE:
        raise sql.LostWorkflow(id=entry.id, epoch=entry.epoch)
    return new_run(row)


def read_entry(row: sql.Row, plans: stored_steps.Plans) -> tuple[Plan, Checkpoint] | None:
    """Return a workflow's list of steps and its stored progress, given the workflow's database row.

    Logs an error and returns None if this release of Kilonova cannot run the workflow.
    """
    try:
        return plans.read(row)
    except (state_machine.JournalNewer, UnknownWorkflow, stored_steps.UnknownSteps) as error:
        LOG.error("Workflow %s is left to other conductors: %s", row.id, error)
        return None


def _write_checkpoint(
    journal: sql.Journal,
    connection: Connection,
    run: ActiveRun,
    checkpoint: Checkpoint,
    wake_ms: int | None,
    now: datetime,
) -> None:
    failure = checkpoint.log.failure
    journal.write(
        connection,
        run.id,
        run.epoch,
        state=checkpoint.state,
        step=checkpoint.step,
        log=stored_steps.encode(run.name, run.plan, checkpoint),
        wake_ms=wake_ms,
        error=None if failure is None else f"{failure.step}: {failure.code}: {failure.text}",
        at=now,
        after=run.entry.written_at,
    )


def _execute(write: Write | None, connection: Connection) -> None:
    if write is None:
        return
    try:
        write(connection)
    except Exception as error:
        raise WriteFailed(error) from error


def _publish_end(journal: sql.Journal, connection: Connection, run: ActiveRun) -> list[sql.WorkflowSummary]:
    """Notify the other unfinished workflows of the same server (or other object) that this workflow has ended.

    Returns the notified workflows.
    """
    others = [live for live in sql.list_live(connection, journal.tables, run.subject) if live.id != run.id]
    if others:
        sql.add_event(connection, journal.tables, run.subject, ENDED, run.id, {"state": run.checkpoint.state})
    elif run.may_have_events:
        journal.delete_events(connection, run.subject)
    return others


def has_lost_commit(journal: sql.Journal, workflow: str, epoch: int) -> bool:
    """Return whether this conductor's write to a workflow has failed although nobody else has taken the workflow."""
    with journal.database.read() as connection:
        row = journal.load(connection, workflow)
    return row is None or (row.epoch <= epoch and row.state in journal_statements.LIVE)
