"""Retries of work whose transaction the database rolled back because of a deadlock.

Galera reports a conflict between nodes as a deadlock, even at COMMIT. Work is retried only if it has had no side effect
yet; transactions and HTTP transports record their side effects with `note_effect`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final, TypeVar

from kilonova.core import clock, ids
from kilonova.sql.error_kinds import get_driver_error

T = TypeVar("T")

_ATTEMPTS: Final = 8
_SQLSTATES: Final = ("40001", "40P01")  # PostgreSQL: serialization failure, deadlock
_MARIADB_DEADLOCK: Final = 1213


class _Effects(threading.local):
    count = 0


_effects = _Effects()


def is_deadlock(error: BaseException) -> bool:
    """Return whether the error is a deadlock or serialization failure, after which a retry may succeed."""
    cause = get_driver_error(error)
    if cause is None:
        return False
    return getattr(cause, "sqlstate", None) in _SQLSTATES or cause.args[:1] == (_MARIADB_DEADLOCK,)


def note_effect() -> None:
    """Record a side effect of this thread (a commit or a modifying HTTP request), which prevents retries."""
    _effects.count += 1


def retry(work: Callable[[], T]) -> T:
    """Call `work` and return its result, retrying after a deadlock.

    The deadlock error is raised if `work` has already had a side effect, or if all attempts fail.
    """
    before, attempt = _effects.count, 0
    while True:
        try:
            return work()
        except Exception as error:
            attempt += 1
            if attempt == _ATTEMPTS or _effects.count != before or not is_deadlock(error):
                raise
        clock.sleep(ids.uniform(0.0, 0.004 * 2**attempt))
