"""Whether the current thread is inside a write transaction, which `Database.write` counts here."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final


class _Open(threading.local):
    depth = 0
    is_shared = False


current: Final = _Open()


def in_transaction() -> bool:
    """Return whether this thread is inside a write transaction; it must not make remote calls then."""
    return current.depth > 0


@contextmanager
def share_with_reads() -> Iterator[None]:
    """Make `Database.read` use this thread's open transaction on that database, instead of a second connection.

    Transactions that each wait for a second connection deadlock once they hold all of a pooler's, such as PgBouncer's.
    The reads see the transaction's writes, so they must not fill a cache from the rows that it has changed.
    """
    before, current.is_shared = current.is_shared, True
    try:
        yield
    finally:
        current.is_shared = before
