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
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL
from sqlalchemy.pool import NullPool

from kilonova.core import clock
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql.transient_errors import log_failure
from kilonova.sql.urls import create_engine, mask_password

LOG = logging.getLogger(__name__)

PROBE_AFTER: Final = 2.0
"""Seconds that a connection may be in use before the watchdog probes the server."""
CONNECT_TIMEOUT: Final = 5
"""Timeout in seconds for a new connection. A server that refuses the connection does not count as hung."""
_INTERVAL: Final = 1.0  # seconds
_SOCKET: Final = "socket"  # key in a connection's `info`
_Socket = tuple[int, int]  # file descriptor, inode

_TIMEOUTS: Final = {
    "psycopg": ("connect_timeout",),
    "mysqldb": ("connect_timeout",),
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
        self._in_use: dict[int, tuple[float, _Socket]] = {}  # id() of a connection's `info` → since when, its socket
        self._periodic: list[Callable[[], None]] = []
        self._lock = threading.Lock()
        self._runner: PeriodicTasks | None = None

    def attach(self, engine: sa.Engine, periodic: Callable[[], None]) -> None:
        """Watch an engine. Call this before other listeners use its connections.

        periodic: a function for the watchdog's thread to call every second.
        """
        self._periodic.append(periodic)
        event.listen(engine, "do_connect", self._connect)
        event.listen(engine, "connect", self._on_connect)
        event.listen(engine, "checkout", self._on_checkout)
        event.listen(engine, "checkin", self._on_checkin)

    def stop(self) -> None:
        """Stop the watchdog thread. It restarts when a connection is next used."""
        with self._lock:
            if self._runner is not None:
                self._runner.stop(0)
                self._runner = None

    def check_not_hung(self) -> None:
        """Raise SQLAlchemy's TimeoutError while the server hangs."""
        if self.hangs:
            raise sa.exc.TimeoutError(f"The server of {self._name} does not answer.")

    def begin_use(self, pooled: Any) -> None:
        """Watch a connection of the pool from now on."""
        self._in_use[id(pooled.info)] = clock.monotonic(), pooled.info[_SOCKET]
        if self._runner is None:
            self._start()

    def end_use(self, pooled: Any) -> None:
        """Stop watching a connection of the pool."""
        self._in_use.pop(id(pooled.info), None)

    # -- events of the pool ------------------------------------------------------------------------------------

    def _connect(self, dialect: sa.Dialect, _record: Any, arguments: Any, options: dict[str, Any]) -> Any:
        self.check_not_hung()
        began = clock.monotonic()
        try:
            return dialect.connect(*arguments, **options)
        except dialect.loaded_dbapi.Error:
            if _has_timed_out(began):
                self._set_hung(hangs=True)
                self._start()
            raise

    def _on_connect(self, connection: Any, record: Any) -> None:
        """Note the socket, and clear PyMySQL's read and write timeouts, which it has no public way to change."""
        record.info[_SOCKET] = _identify_socket(connection)
        for name in self._timeouts.keys() & {"read_timeout", "write_timeout"}:
            setattr(connection, f"_{name}", None)

    def _on_checkout(self, _connection: Any, record: Any, _proxy: Any) -> None:
        self.check_not_hung()
        self.begin_use(record)

    def _on_checkin(self, _connection: Any, record: Any) -> None:
        self.end_use(record)

    # -- the thread --------------------------------------------------------------------------------------------

    def _start(self) -> None:
        with self._lock:
            if self._runner is None:
                runner = PeriodicTasks([Task("database-watch", _INTERVAL, self._run)], log_failure)
                runner.start()
                self._runner = runner

    def _run(self) -> None:
        for function in self._periodic:
            function()
        oldest = min((since for since, _ in list(self._in_use.values())), default=None)
        if self.hangs or (oldest is not None and clock.monotonic() - oldest > PROBE_AFTER):
            self._check()

    def _check(self) -> None:
        self._set_hung(hangs=not self._accepts_connection())
        if self.hangs:
            for _, connection in list(self._in_use.values()):
                _disconnect(*connection)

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


def _identify_socket(connection: Any) -> _Socket:
    """Return a new connection's socket. mysqlclient does not tell it while another thread runs a statement."""
    try:
        descriptor = getattr(connection, "_sock", connection).fileno()  # PyMySQL has no fileno() of its own
    except AttributeError:  # the URL names a driver whose connections cannot be interrupted
        return -1, 0
    return descriptor, os.fstat(descriptor).st_ino


def _disconnect(descriptor: int, inode: int) -> None:
    """Shut down a connection's socket, so that the thread blocked on it gets the driver's error."""
    with suppress(OSError):
        duplicate = os.dup(descriptor)
        if os.fstat(duplicate).st_ino != inode:  # the connection was closed, and its number is in use again
            os.close(duplicate)
            return
        with socket.socket(fileno=duplicate) as connection:
            connection.shutdown(socket.SHUT_RDWR)
