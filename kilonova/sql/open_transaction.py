"""Whether the current thread is inside a write transaction, which `Database.write` counts here."""

from __future__ import annotations

import threading
from typing import Final


class _Open(threading.local):
    depth = 0


current: Final = _Open()


def in_transaction() -> bool:
    """Return whether this thread is inside a write transaction; it must not make remote calls then."""
    return current.depth > 0
