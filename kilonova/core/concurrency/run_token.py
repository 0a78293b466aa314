"""Lets the threads of a process compute one after the other, where Python threads would slow each other down.

A thread gives up the interpreter's lock for each SQL statement. If others wait for the lock, each statement wakes one
of them, mostly in vain: with eight clients this cost a cloud in one process almost as much CPU as its work. So a thread
takes a turn for a piece of work, in the order in which threads ask. Nobody waits long: a thread that keeps its turn for
longer than PATIENCE, for example because it waits for another service, no longer counts.

Processes whose statements and requests go to other processes do not use turns, because their threads mostly wait.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from kilonova.core import clock

PATIENCE: Final = 0.05
"""Seconds after which the others no longer wait for the thread whose turn it is."""

_Turn = threading.Lock
"""A turn is the lock for which its thread has waited. It is released when the turn begins."""

_guard = threading.Lock()
_enabled = False
_current: threading.Lock | None = None
_began = 0.0  # when the current turn began
_waiting: deque[threading.Lock] = deque()
_own = threading.local()  # turn: that of this thread


def enable() -> None:
    """Let the threads of this process take turns from now on."""
    global _enabled
    _enabled = True


def disable() -> None:
    """Let all threads work at the same time again."""
    global _enabled
    _enabled = False


def enabled() -> bool:
    """Return whether the threads of this process take turns. Then two of them do no more work than one."""
    return _enabled


@contextmanager
def turn() -> Iterator[None]:
    """Run the block when no other thread has a turn. Inside another turn of the same thread it has no effect."""
    if not _enabled or getattr(_own, "turn", None) is not None:
        yield
        return
    _own.turn = _take()
    try:
        yield
    finally:
        _give_up()


@contextmanager
def interrupted() -> Iterator[None]:
    """Let other threads have their turns during the block, in which this thread only waits."""
    if getattr(_own, "turn", None) is None:
        yield
        return
    _give_up()
    try:
        yield
    finally:
        _own.turn = _take()


def let_others() -> None:
    """Let the threads that wait for their turns go first. For long work, between its parts."""
    if _waiting and getattr(_own, "turn", None) is not None:
        _give_up()
        _own.turn = _take()


def _take() -> threading.Lock:
    """Wait for a turn and return it."""
    global _current, _began
    mine = _Turn()
    with _guard:
        if _current is None:
            _current, _began = mine, clock.monotonic()
            return mine
        mine.acquire()
        _waiting.append(mine)
        patience = _began + PATIENCE - clock.monotonic()
    while not mine.acquire(timeout=max(0.0, patience)):
        with _guard:
            patience = _began + PATIENCE - clock.monotonic()
            if patience <= 0 and mine in _waiting:  # otherwise its turn has begun meanwhile, and perhaps ended
                _waiting.remove(mine)
                _current, _began = mine, clock.monotonic()
                break
    return mine


def _give_up() -> None:
    """End this thread's turn, and begin the next one unless another thread has done so."""
    global _current, _began
    mine, _own.turn = _own.turn, None
    with _guard:
        if _current is mine:
            _current = _waiting.popleft() if _waiting else None
            if _current is not None:
                _began = clock.monotonic()
                _current.release()
