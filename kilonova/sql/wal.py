"""Switching an SQLite file to write-ahead logging (WAL), even while other processes are opening it."""

from __future__ import annotations

import sqlite3
from typing import Final

from kilonova.core import clock

TIMEOUT: Final = 30.0
_PAUSE: Final = 0.01


def enable(connection: sqlite3.Connection) -> None:
    """Switch an SQLite file to write-ahead logging (WAL), retrying while the file is locked.

    If another connection is writing, SQLite ignores its own busy timeout, because the switch begins with a read lock.
    Raises sqlite3.OperationalError if the file stays locked for TIMEOUT seconds.
    """
    deadline = clock.monotonic() + TIMEOUT
    while True:
        try:
            connection.execute("PRAGMA journal_mode=WAL")
            return
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_BUSY or clock.monotonic() >= deadline:
                raise
        clock.sleep(_PAUSE)
