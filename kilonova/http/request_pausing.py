"""A gate that holds back new requests while it is closed, so that the application behind it can be replaced."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.core.concurrency import run_token


class Gate:
    """A barrier that tracks the threads serving requests and can hold back new ones.

    Thread-safe, but only one thread at a time may close it.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._inside: set[int] = set()
        self._closed = False

    def enter(self) -> None:
        """Wait until the gate is open, then register the current thread as serving a request."""
        while True:
            with self._changed:
                if not self._closed:
                    self._inside.add(threading.get_ident())
                    return
            with run_token.release(), self._changed:
                self._changed.wait_for(lambda: not self._closed)

    def leave(self) -> None:
        """Unregister the current thread. A request that will close the gate itself must call this first."""
        with self._changed:
            self._inside.discard(threading.get_ident())
            if self._closed:
                self._changed.notify_all()

    @contextmanager
    def closed(self, timeout: float) -> Iterator[None]:
        """Hold back new requests during the `with` block.

        The block starts when the running requests have finished, or after `timeout` seconds.
        """
        with self._changed:
            self._closed = True
            self._changed.wait_for(lambda: not self._inside, timeout)
        try:
            yield
        finally:
            with self._changed:
                self._closed = False
                self._changed.notify_all()
