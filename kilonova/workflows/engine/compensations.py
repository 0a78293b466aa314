"""Cleanup of resources that a conductor created in other services after losing its workflow to another conductor.

The new owner may have looked for such a resource before it existed, and created a duplicate. Only the journal of the
ended workflow shows which of the two is in use, so most compensations (cleanup callbacks) wait until then. They are
held in memory only: if this process exits first, reconcilers remove the leaked resources.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import preserved
from kilonova.core.data_classes import dataclass
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows import journal_statements
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import ActiveRun, Compensation
from kilonova.workflows.engine.state_machine import Checkpoint

LOG = logging.getLogger(__name__)

_TRIES: Final = 10
_MAX_DELAY_S: Final = 60.0


@dataclass(slots=True, eq=False)
class _PendingCompensation:
    """A workflow's cleanup callback (compensation) that has not run successfully yet.

    due: the earliest monotonic time at which to call it.
    """

    run: ActiveRun
    compensation: Compensation
    due: float = 0.0
    tries: int = 0


class Compensations:
    """This conductor's queue of cleanup callbacks that wait for their workflow to end, or for a retry."""

    def __init__(self, journal: Callable[[str], sql.Journal], pool: Executor) -> None:
        self._journal, self._pool = journal, pool
        self._pending: list[_PendingCompensation] = []

    def begin(self, run: ActiveRun, *, fenced: bool) -> None:
        """Run or queue the cleanup callbacks that a workflow step registered before an error interrupted it.

        Callbacks registered for the end of the workflow are always queued. They are harmless if this conductor
        continues the workflow. All other callbacks run now, but only if `fenced` is true.

        fenced: whether another conductor has taken the workflow over.
        """
        for compensation in run.compensations:
            pending = _PendingCompensation(run, compensation)
            if compensation.at_end:
                self._pending.append(pending)
            elif fenced:
                self._call(pending)

    def poll(self) -> int:
        """Submit the due cleanup callbacks of ended workflows to the thread pool, and return their number."""
        now, called = clock.monotonic(), 0
        for pending in [pending for pending in self._pending if pending.due <= now]:
            journal = self._journal(pending.run.database)
            with journal.database.read() as connection:
                row = journal.load(connection, pending.run.id)
            if row is None:  # already pruned from the journal, so the result is unknown
                self._pending.remove(pending)
            elif row.state in journal_statements.ENDED:
                self._pending.remove(pending)
                try:
                    log = state_machine.decode(row.log)
                except state_machine.JournalNewer as error:
                    LOG.error("The result of workflow %s is unknown, so nothing is compensated: %s", row.id, error)
                    continue
                pending.run.checkpoint = state_machine.drop_undone_outputs(Checkpoint(row.state, row.step, log))
                self._pool.submit(self._call, pending)
                called += 1
        return called

    def _call(self, pending: _PendingCompensation) -> None:
        try:
            with preserved():
                pending.run.ctx.update_store()
                pending.compensation.function()
        except Exception as error:
            pending.tries += 1
            text = "a compensation failed after another conductor had adopted %s %s"
            if pending.tries >= _TRIES:
                LOG.exception(text, pending.run.name, pending.run.id)
                return
            LOG.warning(f"{text}, trying again: %s", pending.run.name, pending.run.id, error)
            pending.due = clock.monotonic() + min(2.0**pending.tries, _MAX_DELAY_S)
            self._pending.append(pending)
