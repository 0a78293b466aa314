"""A small private SQLite file of one component, with a single connection and without SQLAlchemy."""

from __future__ import annotations

import os
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from kilonova.core.errors import Conflict
from kilonova.sql.error_kinds import format_error
from kilonova.sql.transient_errors import to_try_again

LOCK_TIMEOUT: Final = 2.0
"""Seconds that a write waits for a lock of another process."""

# Not SQLite's `user_version`, which has the id of the cloud (`file_integrity`).
_STORE_FORMAT = """
CREATE TABLE IF NOT EXISTS file_format (one INTEGER PRIMARY KEY, version INTEGER NOT NULL);
INSERT OR REPLACE INTO file_format VALUES (1, {:d});
"""


class FileUnusable(Conflict):
    code, message = "file_unusable", "The file {path} cannot be used: {reason}."


class FileNewer(Conflict):
    code = "file_newer"
    message = (
        "The file {path} has format {found}, and this version of Kilonova reads formats up to {known}:"
        " a newer version wrote it, so use that one."
    )


class LocalStore:
    """An SQLite file with one connection. Thread-safe; a committed write survives a crash of the process.

    synchronous: SQLite's PRAGMA, `normal` or `full`.
    version: the content's format version, stored in the table `file_format`; a file without that table has version 1.

    The constructor raises FileUnusable if the file cannot be opened or is damaged, and FileNewer, without changing the
    file, if its format is newer. Methods raise `errors.TryAgain` for temporary faults, such as a full disk or a lock
    held by another process.
    """

    def __init__(self, path: str | Path, schema: str, synchronous: str = "normal", *, version: int = 1) -> None:
        self._lock, self._path = threading.Lock(), path
        try:
            os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
            self._db = sqlite3.connect(path, isolation_level=None, check_same_thread=False, timeout=LOCK_TIMEOUT)
            stored_version = _read_format(self._db)
            if stored_version > version:
                self._db.close()
                raise FileNewer(path=str(path), found=stored_version, known=version)
            for pragma in (f"synchronous={synchronous}", "journal_mode=WAL"):
                self._db.execute(f"PRAGMA {pragma}")
            self._db.executescript(schema)
            if stored_version != version:
                self._db.executescript(_STORE_FORMAT.format(version))
        except (OSError, sqlite3.Error) as error:
            raise FileUnusable(path=str(path), reason=format_error(error).lower()) from error

    @contextmanager
    def connection(self) -> Iterator[sqlite3.Connection]:
        """Yield the connection in autocommit mode, reserved for the calling thread."""
        with self._lock:
            try:
                yield self._db
            except sqlite3.Error as error:
                temporary = to_try_again(error)
                if temporary is None:
                    raise
                raise temporary from error

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Yield the connection in a write transaction, reserved for the calling thread."""
        with self.connection() as db:
            db.execute("BEGIN IMMEDIATE")
            try:
                yield db
                db.execute("COMMIT")
            except BaseException:
                if db.in_transaction:  # SQLite rolls back by itself after some errors
                    db.execute("ROLLBACK")
                raise

    def reserve(self, size: int) -> None:
        """Allocate bytes for the write-ahead log, which SQLite reuses until the file is closed. Raises OSError."""
        with self._lock, open(f"{self._path}-wal", "r+b") as log:  # SQLite has no lock on it that closing would end
            os.posix_fallocate(log.fileno(), 0, size)

    def close(self) -> None:
        """Close the connection to the SQLite file."""
        with self._lock:
            self._db.close()


def _read_format(db: sqlite3.Connection) -> int:
    """Return the format version stored in the file, or 0 if there is none."""
    if db.execute("SELECT 1 FROM sqlite_master WHERE name = 'file_format'").fetchone() is None:
        return 0
    return int(db.execute("SELECT coalesce(max(version), 0) FROM file_format").fetchone()[0])
