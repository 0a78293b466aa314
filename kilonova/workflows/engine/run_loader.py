"""Turns the journal entry of a workflow into its in-memory state, and claims the workflow if necessary."""

from __future__ import annotations

from functools import partial

from kilonova.db.queries.workflows import journal as sql
from kilonova.workflows.engine import step_runner
from kilonova.workflows.engine.journal import WriteFailed, claim, read_entry, reload
from kilonova.workflows.engine.run import ActiveRun, EngineCallbacks, Entry
from kilonova.workflows.engine.stored_steps import Plans


class RunLoader:
    """The loader of one engine. without_plan: the keys of the workflows that this release cannot run."""

    def __init__(self, plans: Plans, services: step_runner.EngineServices, callbacks: EngineCallbacks) -> None:
        self._plans, self._services, self._callbacks = plans, services, callbacks
        self.without_plan: set[tuple[str, str]] = set()

    def load(self, entry: Entry, journal: sql.Journal) -> ActiveRun | None:
        """Return a workflow's state, or None if this conductor may not run it. Raises LostWorkflow."""
        entry.stale = False  # before loading the row, whose `eventful` may set it again
        if entry.epoch is not None:
            return reload(journal, entry, partial(self._create_run, entry))
        begin = partial(step_runner.begin, self._services)
        try:
            return claim(journal, entry, partial(self._create_run, entry), begin)
        except WriteFailed as error:
            entry.epoch, cause = None, error.cause
            if step_runner.should_retry(cause, entry.failures):
                raise cause from error
        except BaseException:
            entry.epoch = None
            raise
        return claim(journal, entry, partial(self._create_failed_run, entry, cause), begin)

    def _create_run(self, entry: Entry, row: sql.Row) -> ActiveRun | None:
        decoded = read_entry(row, self._plans)
        if decoded is None:
            self.without_plan.add(entry.key)
        return None if decoded is None else ActiveRun(entry, row, *decoded, self._callbacks)

    def _create_failed_run(self, entry: Entry, error: Exception, row: sql.Row) -> ActiveRun | None:
        run = self._create_run(entry, row)
        if run is not None and run.checkpoint.fresh:
            run.checkpoint = step_runner.fail_at_start(run, error)
        return run
