"""Runs the write transactions of Placement's database: retries them after conflicts, and logs their changes.

Locks are taken in one global order to avoid deadlocks: consumers by uuid, providers by id, the change log. The changes
of committed transactions are also kept in memory, so that this process can update its snapshot without reading the log.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

import sqlalchemy as sa
from sqlalchemy import exc

from kilonova.core import clock, ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict
from kilonova.core.metrics import OFF, Meters
from kilonova.placement.errors import ConcurrentUpdate
from kilonova.placement.metrics import CONFLICTS, classify_conflict
from kilonova.placement.store import change_log, project_usages
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.project_usages import Owner
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

T = TypeVar("T")

RETRIES = 10
"""Attempts for one write before ConcurrentUpdate is raised."""

_SQLSTATES = frozenset({"40P01", "40001"})  # PostgreSQL: deadlock, serialisation
_MYSQL_CODES = frozenset({1213, 1205, 1020})  # deadlock, lock wait timeout, record has changed


_RETRIES_EXHAUSTED = "Resource providers or consumers involved were changed by other requests each time; try again."


class TransactionRace(Exception):
    """The transaction conflicts with a concurrent one and has to be run again."""


class Transaction:
    """A write transaction of Placement: its connection, and the resource providers that it has changed so far.

    used: the transaction's changes to the per-project usage totals. Code that adds to `used` must also mark a provider
    as changed, with `touch`.
    """

    __slots__ = ("connection", "touched", "used")

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.touched: dict[int, ChangeKind] = {}
        self.used: Counter[tuple[Owner, int]] = Counter()

    def touch(self, provider_id: int, kind: ChangeKind = ChangeKind.PROVIDER) -> None:
        """Log a change of this provider, so that readers reload it."""
        if kind > self.touched.get(provider_id, 0):
            self.touched[provider_id] = kind

    def touch_names(self) -> None:
        """Log that a trait, resource class or consumer type was created, renamed or deleted."""
        self.touched[change_log.NAMES_ID] = ChangeKind.NAMES


@dataclass(frozen=True, slots=True, eq=False)
class LocalCommit:
    """The provider changes of one transaction of this process, and the change log slot (partition) that it used."""

    slot: int
    touched: dict[int, ChangeKind]


class LocalCommits:
    """A queue of this process's write transactions that its in-memory provider snapshot does not yet include.

    `announce` adds a transaction before its commit, and `confirm` marks it after the commit. A confirmed transaction is
    always visible in the database and not yet in the snapshot.

    The snapshot can also be updated from the change log, the database table that lists changed providers. It is then
    unknown which queued transactions were included, so `clear` empties the queue. Cleared transactions are never
    confirmed. If the update missed one, the next read detects that from the log's counters.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._announced: set[LocalCommit] = set()
        self._confirmed: list[LocalCommit] = []

    def announce(self, commit: LocalCommit) -> None:
        """Add a transaction that is about to commit."""
        with self._lock:
            self._announced.add(commit)

    def confirm(self, commit: LocalCommit) -> None:
        """Mark a transaction as committed, unless `clear` was called in between."""
        with self._lock:
            if commit in self._announced:
                self._announced.discard(commit)
                self._confirmed.append(commit)

    def withdraw(self, commit: LocalCommit) -> None:
        """Remove a transaction whose commit has failed, or may have failed."""
        with self._lock:
            self._announced.discard(commit)

    def take(self) -> list[LocalCommit]:
        """Remove and return the confirmed transactions, oldest first."""
        with self._lock:
            commits, self._confirmed = self._confirmed, []
        return commits

    def clear(self) -> None:
        """Forget all queued transactions, because the snapshot was updated from the database's change log instead."""
        with self._lock:
            self._announced.clear()
            self._confirmed.clear()


class Writer:
    """The runner of write transactions on a Placement database, which retries them after conflicts."""

    def __init__(self, database: Database, *, retries: int = RETRIES, meters: Meters = OFF) -> None:
        self.database, self.meters = database, meters
        self.local_commits = LocalCommits()
        self._retries = retries

    def run(self, work: Callable[[Transaction], T]) -> T:
        """Run `work` in a transaction, log its changes, commit, and return its result.

        After a deadlock, a serialization failure, a violated unique or foreign key, or `TransactionRace`, it runs again
        from the start after a short random delay. Raises ConcurrentUpdate when the attempts are exhausted.
        """
        for attempt in range(1, self._retries + 1):
            try:
                return self._run_once(work)
            except Conflict as error:
                self.meters.record(CONFLICTS, 1, classify_conflict(error))
                raise
            except (TransactionRace, exc.DBAPIError) as error:
                if not _is_retryable(error):
                    raise
                last = attempt == self._retries
                self.meters.record(CONFLICTS, 1, "lost" if last else "race")
                if last:
                    raise ConcurrentUpdate(_RETRIES_EXHAUSTED) from error
                clock.sleep(ids.uniform(0.0, 0.002 * attempt))
        raise AssertionError("unreachable")

    def _run_once(self, work: Callable[[Transaction], T]) -> T:
        commit: LocalCommit | None = None
        try:
            with self.database.write() as connection:
                transaction = Transaction(connection)
                result = work(transaction)
                if transaction.touched:
                    commit = LocalCommit(change_log.append(connection, transaction.touched), transaction.touched)
                    project_usages.add(connection, commit.slot, transaction.used)
                    self.local_commits.announce(commit)
        except BaseException:
            if commit is not None:
                self.local_commits.withdraw(commit)
            raise
        if commit is not None:
            self.local_commits.confirm(commit)
        return result


def _is_retryable(error: Exception) -> bool:
    if isinstance(error, TransactionRace | exc.IntegrityError):
        return True
    original = getattr(error, "orig", None)
    if getattr(original, "sqlstate", None) in _SQLSTATES:
        return True
    arguments: tuple[object, ...] = getattr(original, "args", ())
    return len(arguments) > 0 and arguments[0] in _MYSQL_CODES


def execute_and_count(
    statement: sa.sql.expression.Executable, connection: Connection, parameters: Mapping[str, Any]
) -> int:
    """Execute a statement and return the number of rows that it matched."""
    return int(connection.execute(statement, parameters).rowcount)


def insert_row(statement: sa.Insert, connection: Connection, row: Mapping[str, Any]) -> int:
    """Insert one row and return its id."""
    key = connection.execute(statement, row).inserted_primary_key
    if key is None:
        raise RuntimeError("the driver gave no key for a new row")
    return int(key[0])
