"""Removes what a conductor has created in other services although another one had adopted its workflow.

The other conductor may have looked for it before it was there, and create its own. When the workflow has ended, its
journal shows which of the two is in use, so most compensations wait for that. They are kept in memory: if this process
ends first, reconcilers repair what is left.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import preserved
from kilonova.db.queries import journal as sql
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import ActiveRun, Compensation
from kilonova.workflows.engine.state_machine import Checkpoint

LOG = logging.getLogger(__name__)

_TRIES: Final = 10
_MAX_DELAY_S: Final = 60.0


@dataclass(slots=True, eq=False)
class _Waiting:
    """due: monotonic time before which it is not called."""

    run: ActiveRun
    compensation: Compensation
    due: float = 0.0
    tries: int = 0


class Compensations:
    """The compensations of this conductor that wait for the end of their workflows, or for another try."""

    def __init__(self, journal: Callable[[str], sql.Journal], pool: Executor) -> None:
        self._journal, self._pool = journal, pool
        self._waiting: list[_Waiting] = []

    def begin(self, run: ActiveRun, *, fenced: bool) -> None:
        """Take over the compensations of a step that an error has interrupted.

        fenced: another conductor has adopted the workflow. Otherwise that is unknown, and only those that wait for the
        end are kept. They do no harm if this conductor goes on with the workflow.
        """
        for compensation in run.compensations:
            one = _Waiting(run, compensation)
            if compensation.at_end:
                self._waiting.append(one)
            elif fenced:
                self._call(one)

    def poll(self) -> int:
        """Call those that are due and whose workflow has ended, in the pool. Returns their number."""
        now, called = clock.monotonic(), 0
        for one in [one for one in self._waiting if one.due <= now]:
            journal = self._journal(one.run.database)
            with journal.database.read() as connection:
                row = journal.load(connection, one.run.id)
            if row is None:  # it has ended so long ago that nobody knows the result
                self._waiting.remove(one)
            elif row.state in sql.ENDED:
                self._waiting.remove(one)
                try:
                    log = state_machine.decode(row.log)
                except state_machine.JournalNewer as error:
                    LOG.error("The result of workflow %s is unknown, so nothing is compensated: %s", row.id, error)
                    continue
                one.run.checkpoint = state_machine.result(Checkpoint(row.state, row.step, log))
                self._pool.submit(self._call, one)
                called += 1
        return called

    def _call(self, one: _Waiting) -> None:
        try:
            with preserved():
                one.run.ctx.update_store()
                one.compensation.function()
        except Exception as error:
            one.tries += 1
            text = "a compensation failed after another conductor had adopted %s %s"
            if one.tries >= _TRIES:
                LOG.exception(text, one.run.name, one.run.id)
                return
            LOG.warning(f"{text}, trying again: %s", one.run.name, one.run.id, error)
            one.due = clock.monotonic() + min(2.0**one.tries, _MAX_DELAY_S)
            self._waiting.append(one)
