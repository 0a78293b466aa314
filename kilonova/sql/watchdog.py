"""A watchdog that replaces the connections to a database server that is silent or no longer the primary.

Drivers wait for a response without a timeout. The kernel notices a vanished host, but neither a frozen server nor a
proxy that has lost its backend, and requests would use up all threads. A watchdog thread therefore looks for
connections that have waited for long, and asks the server over a new connection whether it works for them. A slow
statement or a wait for a lock is never interrupted.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any, Final
from weakref import WeakSet

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL

from kilonova.core import clock, ids
from kilonova.core.concurrency.bounded_call import BoundedCall
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql import server_sessions
from kilonova.sql.error_kinds import format_error, has_server_refused
from kilonova.sql.transient_errors import log_failure
from kilonova.sql.urls import mask_password
from kilonova.sql.watched_connection import WatchedConnection

LOG = logging.getLogger(__name__)

PROBE_AFTER: Final = 2.0
"""Seconds that a connection may wait without traffic before the watchdog probes the server."""
CONNECT_TIMEOUT: Final = 5
"""Timeout in seconds for a new connection, and for a probe. A server that refuses them does not count as hung."""
_INTERVAL: Final = 1.0  # seconds
_HANGS: Final = "the connection timed out"
_WATCHED: Final = "kilonova_watched"  # the attribute of a driver's connection with its WatchedConnection
_CURSOR_CALLS: Final = ("do_execute", "do_executemany", "do_execute_no_params")
_CONNECTION_CALLS: Final = ("do_commit", "do_rollback", "do_ping")

_TIMEOUTS: Final = {
    "psycopg": ("connect_timeout",),
    "mysqldb": ("connect_timeout",),
    "pymysql": ("connect_timeout", "read_timeout", "write_timeout"),  # the last two hold for the handshake
}
"""The drivers that can be watched, with their options that limit how long it takes to connect."""


@contextmanager
def watch_engine(engine: sa.Engine) -> Iterator[sa.Engine]:
    """Watch an engine of any server, which may be a replica, and dispose of it after the block."""
    watch = Watchdog(engine.url, primary=False)
    watch.attach(engine)
    try:
        yield engine
    finally:
        watch.stop()
        engine.dispose()


def get_watched(driver: Any) -> WatchedConnection | None:
    """Return the record of a driver's connection, or None if no watchdog watches it."""
    return getattr(driver, _WATCHED, None)


class Watchdog:
    """A watchdog for the connections of one database. It refuses new connections while the server hangs.

    primary: refuse a server that accepts no writes, also for reads, which could be stale there.
    generation: grows with each sign of a failover. Connections of earlier generations are not used again.
    """

    def __init__(self, url: URL, *, primary: bool = True) -> None:
        self.generation = 0
        self._url, self._name, self._primary = url, mask_password(url), primary
        self._backend, self._driver = url.get_backend_name(), url.get_driver_name()
        self._timeouts = {name: CONNECT_TIMEOUT for name in _TIMEOUTS.get(self._driver, ()) if name not in url.query}
        self._problem: str | None = None
        self._connections: WeakSet[WatchedConnection] = WeakSet()
        self._suspects: set[tuple[WatchedConnection, float]] = set()  # waits for which the last probe found no work
        self._open: Callable[..., Any] | None = None
        self._probing: WatchedConnection | None = None
        self._probe = BoundedCall("database-probe", self._ask_server, CONNECT_TIMEOUT, TimeoutError)
        self._periodic: list[Callable[[], None]] = []
        self._lock = threading.Lock()
        self._runner: PeriodicTasks | None = None

    def attach(
        self, engine: sa.Engine, periodic: Callable[[], None] | None = None, *, short_transactions: bool = False
    ) -> None:
        """Watch an engine. Call this before other listeners use its connections.

        periodic: a function for the watchdog's thread to call every second.
        short_transactions: have the server roll back a transaction that waits long for its next statement.
        """
        if periodic is not None:
            self._periodic.append(periodic)
        if self._driver not in _TIMEOUTS:
            return
        event.listen(engine, "do_connect", partial(self._connect, short_transactions))
        event.listen(engine, "connect", _end_setup)
        for name in _CURSOR_CALLS + _CONNECTION_CALLS:  # SQLAlchemy has no events after the latter
            call = getattr(engine.dialect, name)
            setattr(engine.dialect, name, partial(_call_watched, call, name in _CURSOR_CALLS))

    def stop(self) -> None:
        """Stop the watchdog thread. It restarts when a connection is next used."""
        with self._lock:
            if self._runner is not None:
                self._runner.stop(0)
                self._runner = None

    def begin_use(self) -> None:
        """Prepare for the use of a connection. Raises SQLAlchemy's TimeoutError while the server hangs."""
        if self._runner is None:
            with self._lock:
                if self._runner is None:
                    runner = PeriodicTasks([Task("database-watch", _INTERVAL, self._run)], log_failure)
                    runner.start()
                    self._runner = runner
        if (problem := self._problem) is not None:
            raise sa.exc.TimeoutError(problem)

    def is_outdated(self, driver: Any) -> bool:
        """Return whether a connection may lead to a former primary."""
        watched = get_watched(driver)
        return watched is not None and watched.generation != self.generation

    def note_loss(self, driver: Any) -> None:
        """Replace all connections that are as old as this one, which is broken or leads to an unusable server."""
        if not self.is_outdated(driver):
            self.generation += 1

    # -- new connections ---------------------------------------------------------------------------------------

    def _connect(self, is_short: bool, dialect: sa.Dialect, _record: Any, args: Any, options: dict[str, Any]) -> Any:
        self.begin_use()
        self._open = partial(dialect.connect, *args, **(options | self._timeouts))
        began, error_class = clock.monotonic(), dialect.loaded_dbapi.Error
        try:
            driver, watched = self._open_watched()
        except error_class:
            if _has_timed_out(began):
                self._set_problem(_HANGS)
            raise
        watched.waiting_since = clock.monotonic()  # until `_end_setup`
        with self._lock:
            self._connections.add(watched)
        try:
            if self._primary and (problem := server_sessions.find_problem(driver, self._backend)):
                self.note_loss(driver)
                raise dialect.loaded_dbapi.OperationalError(problem)
            if is_short:
                server_sessions.limit_idle_transactions(driver, self._backend)
            if self._backend != "postgresql":
                watched.key = server_sessions.read_mariadb_key(driver)
        except error_class:
            driver.close()
            raise
        return driver

    def _open_watched(self) -> tuple[Any, WatchedConnection]:
        assert self._open is not None
        key, generation = f"{server_sessions.APPLICATION}-{ids.secret_bytes(6).hex()}", self.generation
        if self._backend == "postgresql":  # unlike the process id, the name also finds the session behind PgBouncer
            driver = self._open(application_name=f"{self._url.query.get('application_name', '')[:40]} {key}".strip())
        else:
            driver = self._open()
        watched = WatchedConnection(driver, key, generation)
        setattr(driver, _WATCHED, watched)
        if not any(name.startswith(("keepalives", "tcp_user_timeout")) for name in self._url.query):
            watched.enable_keepalive()
        for name in self._timeouts.keys() & {"read_timeout", "write_timeout"}:
            setattr(driver, f"_{name}", None)  # PyMySQL has no public way to clear them
        return driver, watched

    # -- the thread --------------------------------------------------------------------------------------------

    def _run(self) -> None:
        for function in self._periodic:
            function()
        waits = self._list_silent_waits()
        suspects, self._suspects = self._suspects, set()
        if not waits and self._problem is None:
            return
        problem, working = self._probe_server()
        self._set_problem(problem)
        if problem is not None:
            self._disconnect({watched for watched, _ in self._list_waits()})
        elif working is not None:
            # A response may have been on its way, so it takes two probes.
            self._suspects = {wait for wait in waits if wait[0].key is not None and wait[0].key not in working}
            if lost := self._suspects & suspects & self._list_silent_waits():
                LOG.error("%s connections to %s get no response, and are replaced.", len(lost), self._name)
                if any(watched.generation == self.generation for watched, _ in lost):
                    self.generation += 1
                self._disconnect({watched for watched, _ in lost})

    def _list_waits(self) -> list[tuple[WatchedConnection, float]]:
        with self._lock:
            return [(watched, since) for watched in self._connections if (since := watched.waiting_since) is not None]

    def _list_silent_waits(self) -> set[tuple[WatchedConnection, float]]:
        limit = clock.monotonic() - PROBE_AFTER
        return {wait for wait in self._list_waits() if wait[1] < limit and wait[0].is_quiet(PROBE_AFTER)}

    def _disconnect(self, connections: set[WatchedConnection]) -> None:
        with self._lock:
            self._connections -= connections
        for watched in connections:
            watched.disconnect()

    def _set_problem(self, problem: str | None) -> None:
        before, self._problem = self._problem, problem
        if problem is not None and before is None:
            self.generation += 1
            LOG.error("The server of %s is unavailable, and requests that need it are refused: %s", self._name, problem)
        elif problem is None and before is not None:
            LOG.warning("The server of %s answers again.", self._name)

    def _probe_server(self) -> tuple[str | None, set[str] | None]:
        """Return the server's problem, and the keys of its working sessions; None if it does not tell them."""
        began = clock.monotonic()
        try:
            return self._probe()
        except TimeoutError:
            if self._probing is not None:
                self._probing.disconnect()
            return _HANGS, None
        except Exception as error:
            LOG.debug("The probe of %s failed: %s", self._name, format_error(error))
            if _has_timed_out(began):
                return _HANGS, None
            return None, None if has_server_refused(error) or self._probing is not None else set()

    def _ask_server(self) -> tuple[str | None, set[str]]:
        self._probing = None
        driver, self._probing = self._open_watched()
        with closing(driver):
            if self._primary and (
                problem := server_sessions.find_problem(driver, self._backend)
                or server_sessions.find_stalled_commits(driver, self._backend)
            ):
                return problem, set()
            if ended := server_sessions.end_abandoned_blockers(driver, self._backend):
                LOG.warning("Ended %s sessions of %s that held locks for a silent client.", ended, self._name)
            return None, server_sessions.list_working(driver, self._backend)


def _call_watched(call: Callable[..., Any], takes_cursor: bool, first: Any, *arguments: Any, **options: Any) -> Any:
    """Call a method of a dialect, whose `first` argument is a cursor or a connection."""
    watched = get_watched(first.connection if takes_cursor else first)
    if watched is None:
        return call(first, *arguments, **options)
    with watched.waiting():
        return call(first, *arguments, **options)


def _end_setup(driver: Any, _record: Any) -> None:
    getattr(driver, _WATCHED).waiting_since = None


def _has_timed_out(began: float) -> bool:
    """Return whether a failed connection attempt timed out. A refused connection fails sooner."""
    return clock.monotonic() - began > 0.9 * CONNECT_TIMEOUT
