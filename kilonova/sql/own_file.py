"""A small private SQLite file of one component, with a single connection and without SQLAlchemy."""

from __future__ import annotations

import os
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kilonova.core.errors import Conflict
from kilonova.sql.connectivity import reason
from kilonova.sql.shortage import shortage
from kilonova.sql.write_lock import LOCK_TIMEOUT


class FileUnusable(Conflict):
    code, message = "file_unusable", "The file {path} cannot be used: {reason}."


class OwnFile:
    """An SQLite file with one connection. Thread-safe; a committed write survives a crash of the process.

    synchronous: SQLite's PRAGMA, `normal` or `full`. The constructor raises FileUnusable if the file cannot be opened
    or is damaged. Later, temporary faults (full disk, file locked by another process) raise `errors.TryAgain`.
    """

    def __init__(self, path: str | Path, schema: str, synchronous: str = "normal") -> None:
        self._lock = threading.Lock()
        try:
            os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
            self._db = sqlite3.connect(path, isolation_level=None, check_same_thread=False, timeout=LOCK_TIMEOUT)
            for pragma in (f"synchronous={synchronous}", "journal_mode=WAL"):
                self._db.execute(f"PRAGMA {pragma}")
            self._db.executescript(schema)
        except (OSError, sqlite3.Error) as error:
            raise FileUnusable(path=str(path), reason=reason(error).lower()) from error

    @contextmanager
    def connection(self) -> Iterator[sqlite3.Connection]:
        """The connection in autocommit mode, reserved for the calling thread."""
        with self._lock:
            try:
                yield self._db
            except sqlite3.Error as error:
                temporary = shortage(error)
                if temporary is None:
                    raise
                raise temporary from error

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """The connection in a write transaction, reserved for the calling thread."""
        with self.connection() as db:
            db.execute("BEGIN IMMEDIATE")
            try:
                yield db
                db.execute("COMMIT")
            except BaseException:
                if db.in_transaction:  # SQLite rolls back by itself after some errors
                    db.execute("ROLLBACK")
                raise

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._db.close()
