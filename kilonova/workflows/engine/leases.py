"""The leases of one conductor: in each database, the time until which it owns its workflows."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.core import clock
from kilonova.db.queries.journal import Journal


class Leases:
    """Writes a conductor's leases, and remembers when they end and how often they have expired."""

    def __init__(self, get_journal: Callable[[str], Journal], host: str) -> None:
        self._get_journal, self._host = get_journal, host
        self._lapses: dict[str, int] = {}
        self._ends: dict[str, float] = {}  # monotonic; measured before the renewal, so never too late

    def write(self, database: str, seconds: float) -> bool:
        """Let the lease in a database end in `seconds`. Returns whether an earlier one of this process had expired."""
        journal, before = self._get_journal(database), clock.monotonic()
        known = database in self._ends
        with journal.database.write() as connection:
            remaining_ms = journal.renew_lease(connection, self._host, int(seconds * 1000))
        if remaining_ms < 0 and database in self._ends:
            self._lapses[database] = self.count_lapses(database) + 1
        self._ends[database] = before + seconds  # last, so that a thread that sees the new lease sees the lapse too
        return remaining_ms < 0 and known

    def has_ended(self, database: str) -> bool:
        """Return whether the lease in a database has ended by this process's clock, or was never taken."""
        return clock.monotonic() > self._ends.get(database, -1.0)

    def count_lapses(self, database: str) -> int:
        """Return how often the lease in a database had expired before it was renewed."""
        return self._lapses.get(database, 0)
