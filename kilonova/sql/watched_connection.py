"""The watchdog's record of one connection to a database server, with access to its socket from another thread."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from kilonova.core import clock, tcp


class WatchedConnection:
    """A connection of a driver, as the watchdog knows it.

    key: identifies its session among those of the server; None if that is impossible.
    generation: the watchdog's generation when the connection was opened.
    waiting_since: the monotonic time at which its thread began to wait for the server; None while it does not.
    """

    __slots__ = ("__weakref__", "_descriptor", "_inode", "generation", "key", "waiting_since")

    def __init__(self, driver: Any, key: str | None, generation: int) -> None:
        self.key, self.generation = key, generation
        self.waiting_since: float | None = None
        self._descriptor, self._inode = -1, 0
        # mysqlclient does not tell its socket while another thread runs a statement, and other drivers may never do.
        with suppress(AttributeError):
            self._descriptor = getattr(driver, "_sock", driver).fileno()  # PyMySQL has no fileno() of its own
            self._inode = os.fstat(self._descriptor).st_ino

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Mark the connection as waiting for the server during the block. Blocks may be nested."""
        before, self.waiting_since = self.waiting_since, clock.monotonic()
        try:
            yield
        finally:
            self.waiting_since = before

    def enable_keepalive(self) -> None:
        """Make the kernel end the connection if the server vanishes."""
        with self._borrow_socket() as connection:
            if connection is not None:
                tcp.enable_keepalive(connection)

    def is_quiet(self, seconds: float) -> bool:
        """Return whether the connection is open, and has had no traffic for `seconds`."""
        with self._borrow_socket() as connection:
            return connection is not None and tcp.is_quiet(connection, seconds)

    def disconnect(self) -> None:
        """Shut down the socket, so that the thread blocked on it gets the driver's error."""
        self.generation = -1
        with suppress(OSError), self._borrow_socket() as connection:
            if connection is not None:
                connection.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def _borrow_socket(self) -> Iterator[socket.socket | None]:
        """Yield a duplicate of the socket, or None if the connection is closed."""
        duplicate = None
        with suppress(OSError):
            duplicate = os.dup(self._descriptor)
        if duplicate is not None and os.fstat(duplicate).st_ino != self._inode:  # its number is in use again
            os.close(duplicate)
            duplicate = None
        if duplicate is None:
            yield None
            return
        with socket.socket(fileno=duplicate) as connection:
            yield connection
