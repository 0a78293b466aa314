"""A gate in front of an application: while it is closed, requests wait, so that the application can be replaced."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.core.concurrency import run_token


class Gate:
    """Knows the threads that work on requests. Thread-safe; one thread at a time may close it."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._inside: set[int] = set()
        self._closed = False

    def enter(self) -> None:
        """Wait until the gate is open, and count this thread as inside."""
        while True:
            with self._changed:
                if not self._closed:
                    self._inside.add(threading.get_ident())
                    return
            with run_token.interrupted(), self._changed:
                self._changed.wait_for(lambda: not self._closed)

    def leave(self) -> None:
        """Count this thread as outside. A request does so early if it is going to close the gate itself."""
        with self._changed:
            self._inside.discard(threading.get_ident())
            if self._closed:
                self._changed.notify_all()

    @contextmanager
    def closed(self, patience: float) -> Iterator[None]:
        """Keep new requests out during the block. It begins when the others have left, or after `patience` seconds."""
        with self._changed:
            self._closed = True
            self._changed.wait_for(lambda: not self._inside, patience)
        try:
            yield
        finally:
            with self._changed:
                self._closed = False
                self._changed.notify_all()
