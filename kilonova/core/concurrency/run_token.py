"""The run token: a process-wide lock that lets one thread work at a time, to reduce GIL contention.

A thread releases the GIL for each SQL statement. If other threads wait for the GIL, each statement wakes one of them,
mostly in vain: with eight clients this cost an all-in-one process almost as much CPU as its real work. So a thread
holds the run token for each unit of work; the token is granted in FIFO order. Waits are short: a thread that holds the
token for longer than MAX_HOLD_SECONDS, for example while it waits for another service, loses it.

Processes whose statements and requests go to other processes do not use the token, because their threads mostly wait.
"""

from __future__ import annotations

import sys
import threading
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from kilonova.core import clock

MAX_HOLD_SECONDS: Final = 0.05
"""Seconds after which a waiting thread takes the token from its holder."""

_TIME_SLICE: Final = 0.005
"""Seconds for which a long task keeps the token. A switch of threads costs about as much as a short task."""

_Waiter = threading.Lock
"""Each request for the token is a lock on which its thread waits. The lock is released to grant the token."""

_guard = threading.Lock()
_enabled = False
_current: threading.Lock | None = None
_granted_at = 0.0  # when the token was last granted
_waiting: deque[threading.Lock] = deque()
_local = threading.local()  # attribute `turn`: the lock by which this thread holds the token


def enable() -> None:
    """Enable the run token, a lock that lets only one thread of this process work at a time."""
    global _enabled
    _enabled = True


def enable_if_gil() -> None:
    """Enable the run token, unless Python runs without the GIL, so that its threads can use several cores."""
    if getattr(sys, "_is_gil_enabled", lambda: True)():
        enable()


def disable() -> None:
    """Disable the run token (the lock that serializes threads), so that all threads run concurrently."""
    global _enabled
    _enabled = False


def is_enabled() -> bool:
    """Return whether the run token limits work to one thread at a time, so that more threads do not help."""
    return _enabled


@contextmanager
def hold() -> Iterator[None]:
    """Hold the run token, the lock that lets one thread work at a time, during the block.

    Reentrant; does nothing if the token is disabled.
    """
    if not _enabled or getattr(_local, "turn", None) is not None:
        yield
        return
    _local.turn = _acquire()
    try:
        yield
    finally:
        _hand_over()


@contextmanager
def release() -> Iterator[None]:
    """Let other threads work during the block, by releasing the run token. Use it around blocking waits."""
    if getattr(_local, "turn", None) is None:
        yield
        return
    _hand_over()
    try:
        yield
    finally:
        _local.turn = _acquire()


def yield_to_waiters() -> None:
    """Let waiting threads work by passing on the run token, then take it back. Call it during long tasks."""
    if _waiting and getattr(_local, "turn", None) is not None and clock.monotonic() - _granted_at > _TIME_SLICE:
        _hand_over()
        _local.turn = _acquire()


def _acquire() -> threading.Lock:
    """Wait for the run token, and return the lock that identifies this thread as its holder."""
    global _current, _granted_at
    waiter = _Waiter()
    with _guard:
        if _current is None:
            _current, _granted_at = waiter, clock.monotonic()
            return waiter
        waiter.acquire()
        _waiting.append(waiter)
        timeout = _granted_at + MAX_HOLD_SECONDS - clock.monotonic()
    while not waiter.acquire(timeout=max(0.0, timeout)):
        with _guard:
            timeout = _granted_at + MAX_HOLD_SECONDS - clock.monotonic()
            if timeout <= 0 and waiter in _waiting:  # otherwise the token was granted meanwhile
                _waiting.remove(waiter)
                _current, _granted_at = waiter, clock.monotonic()
                break
    return waiter


def _hand_over() -> None:
    """Pass the run token, the lock that lets one thread work at a time, to the next waiting thread.

    Does nothing if this thread has already lost the token by holding it too long.
    """
    global _current, _granted_at
    waiter, _local.turn = _local.turn, None
    with _guard:
        if _current is waiter:
            _current = _waiting.popleft() if _waiting else None
            if _current is not None:
                _granted_at = clock.monotonic()
                _current.release()
