"""The leases of one conductor: in each database, the time until which it owns its workflows."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.core import clock
from kilonova.db.queries.workflows.journal import Journal


class Leases:
    """The leases by which a conductor owns its workflows, one per database, with their end times and expiry counts."""

    def __init__(self, get_journal: Callable[[str], Journal], host: str) -> None:
        self._get_journal, self._host = get_journal, host
        self._lapses: dict[str, int] = {}
        self._ends: dict[str, float] = {}  # monotonic; measured before the renewal, so never too late

    def write(self, database: str, seconds: float) -> bool:
        """Set this conductor's lease on its workflows in a database to end in `seconds`.

        Returns whether this process's previous lease had already expired.
        """
        journal, before = self._get_journal(database), clock.monotonic()
        known = database in self._ends
        with journal.database.write() as connection:
            remaining_ms = journal.renew_lease(connection, self._host, int(seconds * 1000))
        if remaining_ms < 0 and database in self._ends:
            self._lapses[database] = self.count_lapses(database) + 1
        self._ends[database] = before + seconds  # last, so that a thread that sees the new lease sees the lapse too
        return remaining_ms < 0 and known

    def has_ended(self, database: str) -> bool:
        """Return whether this conductor's workflow lease in a database has ended (by the local clock) or is absent."""
        return clock.monotonic() > self._ends.get(database, -1.0)

    def count_lapses(self, database: str) -> int:
        """Return how often this conductor's workflow lease in a database expired before it was renewed."""
        return self._lapses.get(database, 0)
