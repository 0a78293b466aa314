"""A watchdog that breaks connections to a hung database server.

Drivers wait for a response without a timeout, and a hung server keeps its connections open, so requests that need it
would use up all threads. A watchdog thread therefore looks for connections that have been in use for long, and opens a
new one to test whether the server still responds. A statement that is merely slow is never interrupted.
"""

from __future__ import annotations

import logging
import os
import socket
import threading
from contextlib import suppress
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL
from sqlalchemy.pool import NullPool

from kilonova.core import clock
from kilonova.core.concurrency import threads
from kilonova.sql.urls import create_engine, mask_password

LOG = logging.getLogger(__name__)

PROBE_AFTER: Final = 2.0
"""Seconds that a connection may be in use before the watchdog probes the server."""
CONNECT_TIMEOUT: Final = 5
"""Timeout in seconds for a new connection. A server that refuses the connection does not count as hung."""
_INTERVAL: Final = 1.0  # seconds

_TIMEOUTS: Final = {
    "psycopg": ("connect_timeout",),
    "pymysql": ("connect_timeout", "read_timeout", "write_timeout"),  # the last two hold for the handshake
}
"""Options of the drivers that limit how long it takes to connect."""


def get_connect_timeouts(url: URL) -> dict[str, int]:
    """Return the timeout arguments for the driver's `connect`. Timeouts set in the URL take precedence."""
    return {name: CONNECT_TIMEOUT for name in _TIMEOUTS.get(url.get_driver_name(), ()) if name not in url.query}


class Watchdog:
    """A watchdog for the connections of one database. It refuses new connections while the server hangs."""

    def __init__(self, url: URL) -> None:
        self.hangs = False
        self._name, self._timeouts = mask_password(url), get_connect_timeouts(url)
        self._probe = create_engine(url, poolclass=NullPool, connect_args=self._timeouts)
        self._in_use: dict[int, tuple[float, Any]] = {}  # id() of the pool's record → since when, driver's connection
        self._lock = threading.Lock()
        self._stopped: threading.Event | None = None

    def attach(self, engine: sa.Engine) -> None:
        """Watch an engine. Call this before other listeners use its connections."""
        event.listen(engine, "do_connect", self._connect)
        event.listen(engine, "connect", self._lift_timeouts)
        event.listen(engine, "checkout", self._on_checkout)
        event.listen(engine, "checkin", self._on_checkin)

    def stop(self) -> None:
        """Stop the watchdog thread. It restarts when a connection is next used."""
        with self._lock:
            if self._stopped is not None:
                self._stopped.set()
                self._stopped = None

    # -- events of the pool ------------------------------------------------------------------------------------

    def _check_not_hung(self) -> None:
        if self.hangs:
            raise sa.exc.TimeoutError(f"The server of {self._name} does not answer.")

    def _connect(self, dialect: sa.Dialect, _record: Any, arguments: Any, options: dict[str, Any]) -> Any:
        self._check_not_hung()
        began = clock.monotonic()
        try:
            return dialect.connect(*arguments, **options)
        except dialect.loaded_dbapi.Error:
            if _has_timed_out(began):
                self._set_hung(hangs=True)
                self._start()
            raise

    def _lift_timeouts(self, connection: Any, _record: Any) -> None:
        """Clear PyMySQL's read and write timeouts after the handshake; it has no public way to change them."""
        for name in self._timeouts.keys() & {"read_timeout", "write_timeout"}:
            setattr(connection, f"_{name}", None)

    def _on_checkout(self, connection: Any, record: Any, _proxy: Any) -> None:
        self._check_not_hung()
        self._in_use[id(record)] = clock.monotonic(), connection
        if self._stopped is None:
            self._start()

    def _on_checkin(self, _connection: Any, record: Any) -> None:
        self._in_use.pop(id(record), None)

    # -- the thread --------------------------------------------------------------------------------------------

    def _start(self) -> None:
        with self._lock:
            if self._stopped is None:
                self._stopped = stopped = threading.Event()
                threads.start("database-watch", lambda: self._run(stopped))

    def _run(self, stopped: threading.Event) -> None:
        while not stopped.wait(_INTERVAL):
            oldest = min((since for since, _ in list(self._in_use.values())), default=None)
            if self.hangs or (oldest is not None and clock.monotonic() - oldest > PROBE_AFTER):
                self._check()

    def _check(self) -> None:
        self._set_hung(hangs=not self._accepts_connection())
        if self.hangs:
            for _, connection in list(self._in_use.values()):
                _disconnect(connection)

    def _set_hung(self, *, hangs: bool) -> None:
        hung, self.hangs = self.hangs, hangs
        if hangs and not hung:
            LOG.error("The server of %s does not answer; requests that need it are refused.", self._name)
        elif hung and not hangs:
            LOG.warning("The server of %s answers again.", self._name)

    def _accepts_connection(self) -> bool:
        began = clock.monotonic()
        try:
            self._probe.connect().close()
        except sa.exc.SQLAlchemyError:
            return not _has_timed_out(began)
        return True


def _has_timed_out(began: float) -> bool:
    """Return whether a failed connection attempt timed out. A refused connection fails sooner."""
    return clock.monotonic() - began > 0.9 * CONNECT_TIMEOUT


def _disconnect(connection: Any) -> None:
    """Shut down a connection's socket, so that the thread blocked on it gets the driver's error."""
    with suppress(OSError, AttributeError):
        driver_socket = getattr(connection, "_sock", None)  # PyMySQL's; the other drivers have fileno()
        if driver_socket is not None:
            driver_socket.shutdown(socket.SHUT_RDWR)
        else:
            with socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)
