"""Consistent online backup of several SQLite files.

All files are write-locked together for a few milliseconds, while a read transaction begins in each. These snapshots
stay valid after the locks are released, however long the copying takes.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final

from kilonova.core import clock, ids
from kilonova.core.errors import Unavailable

_LOCK_ALL_TIMEOUT: Final = 0.5  # seconds: then all locks are released for a moment, which resolves deadlocks
_PAGES: Final = 4096  # copied in one step; longer steps would delay other users of the file
_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


class DatabasesBusy(Unavailable):
    code = "databases_busy"
    message = "The databases in {directory} were never free for a moment in {seconds} seconds; try again later."


class DatabaseDamaged(Unavailable):
    code, message = "database_damaged", "The database {path} is damaged and cannot be copied: {reason}."


def copy_together(
    files: Mapping[Path, Path],
    while_locked: Callable[[], None],
    *,
    timeout: float = 30.0,
    emptied: Collection[str] = (),
) -> None:
    """Copy each SQLite file (key) to a new file (value), all as of the same moment.

    while_locked: called while all files are locked against writes.
    timeout: seconds to wait for the write locks.
    emptied: tables that have no rows in the copies.
    Raises DatabasesBusy and DatabaseDamaged, and OSError if a copy cannot be written.
    """
    with ExitStack() as stack:
        readers = {path: stack.enter_context(closing(_open(path))) for path in files}
        _begin_together(readers, while_locked, timeout)
        for path, target in files.items():
            with closing(sqlite3.connect(target)) as copy, _translate_errors(path):
                readers[path].backup(copy, pages=_PAGES)
                _clear_tables(copy, emptied)


def _clear_tables(copy: sqlite3.Connection, tables: Collection[str]) -> None:
    for table in tables:
        if copy.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (table,)).fetchall():
            copy.executescript(f'DELETE FROM "{table}"; PRAGMA wal_checkpoint(TRUNCATE)')


def _open(path: Path) -> sqlite3.Connection:
    connection = sqlite3.connect(f"{path.absolute().as_uri()}?mode=rw", uri=True, isolation_level=None)
    connection.execute("PRAGMA busy_timeout = 0")
    return connection


def _begin_together(
    readers: Mapping[Path, sqlite3.Connection], while_locked: Callable[[], None], timeout: float
) -> None:
    """Begin a read transaction in every file while the write locks of all are held."""
    deadline = clock.monotonic() + timeout
    while True:
        with ExitStack() as stack:
            writers = {path: stack.enter_context(closing(_open(path))) for path in readers}
            if _lock_all(writers, min(deadline, clock.monotonic() + _LOCK_ALL_TIMEOUT)):
                for path, reader in readers.items():
                    with _translate_errors(path):
                        reader.execute("BEGIN")
                        reader.execute(
                            "SELECT count(*) FROM sqlite_master"
                        ).fetchone()  # the first read takes the snapshot
                while_locked()
                return
        if clock.monotonic() >= deadline:
            raise DatabasesBusy(directory=str(next(iter(readers)).parent), seconds=round(timeout))
        clock.sleep(ids.uniform(0.01, 0.1))


def _lock_all(writers: Mapping[Path, sqlite3.Connection], deadline: float) -> bool:
    """Take all write locks; False if one is not free before the deadline. Closing the connections releases them."""
    for path, writer in writers.items():
        while not _lock(path, writer):
            if clock.monotonic() >= deadline:
                return False
            clock.sleep(0.002)
    return True


def _lock(path: Path, writer: sqlite3.Connection) -> bool:
    """Take the write lock of a file; False if it is not free."""
    with _translate_errors(path):
        try:
            writer.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_BUSY:
                raise
            return False
    return True


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    """Convert SQLite's errors: to DatabaseDamaged if the file is corrupt, otherwise to OSError."""
    try:
        yield
    except sqlite3.DatabaseError as error:
        code = getattr(error, "sqlite_errorcode", 0)
        if code & 0xFF in _DAMAGED:
            raise DatabaseDamaged(path=str(path), reason=str(error)) from error
        raise OSError(None, str(error), str(path)) from error
