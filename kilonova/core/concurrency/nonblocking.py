"""Runs a short read on a thread that must not wait, such as the HTTP server's event loop.

Code that may wait, write or take long calls `may_block` first. That ends the attempt, and the caller repeats it on
another thread.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


class WouldBlock(BaseException):
    """Ends an attempt. It does not derive from `Exception`, so that error handlers let it pass."""


class _Attempt(threading.local):
    running = False


_attempt = _Attempt()


def attempt(work: Callable[[], T]) -> T:
    """Call a function and return its result. Raises WouldBlock as soon as it calls `may_block`."""
    _attempt.running = True
    try:
        return work()
    finally:
        _attempt.running = False


def may_block() -> None:
    """Raise WouldBlock if the current thread must not wait."""
    if _attempt.running:
        raise WouldBlock
