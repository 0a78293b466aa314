"""Repeats work whose transaction the database has rolled back in favour of another one.

Galera reports a conflict between nodes as a deadlock, also at COMMIT. Work is repeated only if it has had no effect
yet: transactions and HTTP transports tell of theirs with `note_effect`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final, TypeVar

import sqlalchemy as sa

from kilonova.core import clock, ids

T = TypeVar("T")

_ATTEMPTS: Final = 8
_SQLSTATES: Final = ("40001", "40P01")  # PostgreSQL: serialization failure, deadlock
_MARIADB_DEADLOCK: Final = 1213


class _Effects(threading.local):
    count = 0


_effects = _Effects()


def is_deadlock(error: BaseException) -> bool:
    """Return whether the error says that the whole transaction was rolled back, and may succeed if it is run again."""
    if not isinstance(error, sa.exc.DBAPIError) or error.orig is None:
        return False
    return getattr(error.orig, "sqlstate", None) in _SQLSTATES or error.orig.args[:1] == (_MARIADB_DEADLOCK,)


def note_effect() -> None:
    """This thread has committed a transaction, or asks another service for a change."""
    _effects.count += 1


def repeated(work: Callable[[], T]) -> T:
    """Return the result of `work`. Raises the deadlock if it comes after an effect, or in each of several attempts."""
    before, attempt = _effects.count, 0
    while True:
        try:
            return work()
        except sa.exc.DBAPIError as error:
            attempt += 1
            if attempt == _ATTEMPTS or _effects.count != before or not is_deadlock(error):
                raise
        clock.sleep(ids.uniform(0.0, 0.004 * 2**attempt))
