"""Notices that a database has lost commits before any heartbeat does, from the workflows that have just ended here."""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Final

from kilonova.core import clock
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows import journal_statements
from kilonova.workflows.engine.run import Entry

_MAX_ENDS: Final = 2000
_MAX_SECONDS: Final = 300.0


class RecentEnds:
    """The workflows that have ended in one engine. Thread-safe. retain_s: for how long the journal keeps them."""

    def __init__(self, retain_s: float) -> None:
        self._seconds, self._lock = min(_MAX_SECONDS, retain_s / 2), threading.Lock()
        self._ends = OrderedDict[tuple[str, str], tuple[int, float]]()  # the value of `Entry.lapses`, and a deadline
        self._last: dict[str, str] = {}  # by database

    def add(self, entry: Entry) -> None:
        """Remember that a workflow has ended."""
        with self._lock:
            self._ends[entry.key], self._last[entry.database] = (
                (entry.lapses, clock.monotonic() + self._seconds),
                entry.id,
            )
            if len(self._ends) > _MAX_ENDS:
                self._ends.popitem(last=False)

    def reveal_loss(self, entry: Entry, journal: sql.Journal, *, read: bool) -> bool:
        """Return whether a workflow that was just claimed has ended here before, with no known restore since.

        read: also return whether the journal lacks the last end, which takes a statement.
        """
        if self._is_recent(entry, entry.id):
            return True
        if not (read and self._is_recent(entry, last := self._last.get(entry.database, ""))):
            return False
        with journal.database.read() as connection:
            row = journal.load(connection, last)
        return row is None or row.state not in journal_statements.ENDED

    def clear(self) -> None:
        """Forget all ends."""
        with self._lock:
            self._ends.clear()

    def _is_recent(self, entry: Entry, workflow: str) -> bool:
        lapses, until = self._ends.get((entry.database, workflow), (None, 0.0))
        return lapses == entry.lapses and clock.monotonic() < until
