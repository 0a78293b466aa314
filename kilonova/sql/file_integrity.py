"""Integrity checks for the SQLite files of an all-in-one cloud, made before anything else opens them.

Each file carries the id of its cloud in `PRAGMA user_version`, so a file copied from another cloud is recognized. The
checks do not write to the files.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Final
from urllib.parse import quote

from kilonova.core.errors import Conflict
from kilonova.sql.error_kinds import format_error
from kilonova.sql.local_store import LOCK_TIMEOUT

SMALL_FILE: Final = 8 * 1024**2
"""Files up to this size in bytes are fully checked at every start, which takes 5 ms per megabyte."""
_MAGIC: Final = b"SQLite format 3\0"
_HEADER_SIZE: Final = 100  # bytes
_USER_VERSION: Final = slice(60, 64)  # its position in the header


class DatabaseFileDamaged(Conflict):
    code = "database_file_damaged"
    message = "The database file {path} {problem}: put the file of a backup in its place, or start anew with --fresh."


class DatabaseFileUnusable(Conflict):
    code = "database_file_unusable"
    message = "The database file {path} cannot be used: {reason}. Let this user read and write it."


def read_cloud_id(path: Path) -> int:
    """Return the id of the cloud that an SQLite file belongs to, or 0 if it has none.

    Raises DatabaseFileDamaged and DatabaseFileUnusable. Must not be called for a database that this process has open:
    closing any descriptor of the file drops the POSIX locks that SQLite holds on it, and another process could then
    delete the write-ahead log.
    """
    try:
        with open(path, "r+b") as file:
            header = file.read(_HEADER_SIZE)
    except FileNotFoundError:
        raise DatabaseFileDamaged(path=str(path), problem="is missing") from None
    except IsADirectoryError:
        raise DatabaseFileDamaged(path=str(path), problem="is a directory") from None
    except OSError as error:
        raise DatabaseFileUnusable(path=str(path), reason=format_error(error).lower()) from error
    if not header and not _has_wal(path):
        raise DatabaseFileDamaged(path=str(path), problem="is empty")
    if header and not header.startswith(_MAGIC):
        raise DatabaseFileDamaged(path=str(path), problem="is no SQLite database")
    return int.from_bytes(header[_USER_VERSION], "big")


def check(path: Path) -> None:
    """Check every page of a file. Raises DatabaseFileDamaged."""
    # Without a write-ahead log no process has the file open; `immutable` then keeps SQLite from creating one.
    mode = "mode=ro" if _has_wal(path) else "immutable=1"
    try:
        with closing(sqlite3.connect(f"file:{quote(str(path))}?{mode}", uri=True, timeout=LOCK_TIMEOUT)) as connection:
            verdict = str(connection.execute("PRAGMA quick_check(1)").fetchone()[0])
    except sqlite3.DatabaseError as error:
        verdict = format_error(error)
    if verdict != "ok":
        problem = f"is damaged ({' '.join(verdict.removeprefix('*** in database main ***').split())})"
        raise DatabaseFileDamaged(path=str(path), problem=problem)


def set_cloud_id(paths: Iterable[Path], cloud: int) -> None:
    """Write the cloud's id to SQLite files that lack it, and checkpoint so that it reaches the main file."""
    for path in paths:
        with closing(sqlite3.connect(path, isolation_level=None, timeout=LOCK_TIMEOUT)) as connection:
            if connection.execute("PRAGMA user_version").fetchone()[0] != cloud:
                connection.execute(f"PRAGMA user_version = {cloud:d}")
                connection.execute("PRAGMA wal_checkpoint(PASSIVE)")


def _has_wal(path: Path) -> bool:
    """Return whether the file has a write-ahead log that is not empty."""
    log = path.with_name(f"{path.name}-wal")
    return log.exists() and os.path.getsize(log) > 0
