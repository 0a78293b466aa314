"""The Database class: one connection pool for autocommit reads, and one for write transactions.

SQLite runs in WAL mode. Writers of this process queue at a lock (`write_lock`), because SQLite's busy handler polls and
can starve a writer; transactions begin IMMEDIATE, so they never have to upgrade a read lock. PostgreSQL and MariaDB use
READ COMMITTED. Build statements once, at import, with bind parameters: building one costs as much as running it.
"""

from __future__ import annotations

import logging
import sqlite3
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL
from sqlalchemy.pool import QueuePool

from kilonova.core import clock, json, regex
from kilonova.sql import deadlocks, wal
from kilonova.sql.connection import NODE_UNUSABLE, POSITIONAL, ChangeListener, Connection, Observer, connect
from kilonova.sql.urls import create_engine, parse
from kilonova.sql.watchdog import Watchdog, get_connect_timeouts
from kilonova.sql.write_lock import LOCK_TIMEOUT, WriteLock

LOG = logging.getLogger(__name__)

JSON_CODEC: Final[dict[str, Any]] = {"json_serializer": json.dump_str, "json_deserializer": json.loads}

_open = threading.local()


def in_transaction() -> bool:
    """Return whether this thread is inside a write transaction; it must not make remote calls then."""
    return bool(getattr(_open, "depth", 0))


def is_unreachable(error: BaseException) -> bool:
    """Return whether an error means that the database is unreachable, not that the statement is faulty.

    That covers timeouts and refused or dropped connections. OperationalError alone is not enough: PyMySQL raises it for
    a missing column value, psycopg for a deadlock, SQLite for a missing table.
    """
    if not isinstance(error, sa.exc.OperationalError):
        return isinstance(error, sa.exc.InterfaceError | sa.exc.TimeoutError)
    cause: Any = error.orig
    number, state = next(iter(cause.args), None), getattr(cause, "sqlstate", None)
    if error.connection_invalidated:
        return True
    if isinstance(number, int):
        return number in _MARIADB_CLIENT_ERRORS or number in _MARIADB_CONNECTION_REFUSED
    if state is not None:
        return state != _QUERY_CANCELED and state[:2] in _SQLSTATE_UNREACHABLE
    return getattr(cause, "sqlite_errorcode", None) != sqlite3.SQLITE_ERROR


def is_value_refused(error: BaseException) -> bool:
    """Return whether the database refused a value, for example as too long for its column."""
    return isinstance(error, sa.exc.DataError)


_MARIADB_CLIENT_ERRORS = range(2000, 3000)  # raised by the client library: no connection, or a broken one
_MARIADB_CONNECTION_REFUSED = (
    frozenset((1040, 1044, 1045, 1049, 1053, 1129, 1130, 1203, 1226, 1698, 1927)) | NODE_UNUSABLE
)
"""Server errors: too many connections, unknown user or database, host blocked, shutdown, connection killed."""
_SQLSTATE_UNREACHABLE = ("08", "28", "3D", "53", "57")
"""SQLSTATE classes: connection, authorization, unknown database, insufficient resources, operator intervention."""
_QUERY_CANCELED = "57014"  # a statement time-out or a cancel request


_MAX_SPARE: Final = 4
"""The number of SQLite read connections cached outside the pool, whose bookkeeping costs more than a SELECT."""


class Database:
    """One database with its connection pools. Thread-safe."""

    def __init__(
        self,
        url: str,
        *,
        pool_size: int = 16,
        max_overflow: int = 16,
        pool_timeout: float = 30.0,
        synchronous: str = "normal",
        small: bool = False,
    ) -> None:
        """Set up the connection pools without connecting. Raises DatabaseUrlInvalid.

        pool_size: connections that stay open.
        max_overflow: additional connections under load.
        pool_timeout: seconds to wait for a free connection.

        For SQLite only: `synchronous` sets that PRAGMA to `normal` or `full`. `small` saves memory and file descriptors
        at the cost of speed: reads and writes share connections, which have small caches.
        """
        self.url: URL = parse(url)
        self.dialect: str = self.url.get_backend_name()
        self._lock = WriteLock() if self.dialect == "sqlite" else None
        self.observer: Observer | None = None
        self.on_announced: Callable[[Sequence[str]], None] | None = None
        """Called after a commit, on the same thread, with the ids passed to `Connection.announce`."""
        self.on_change: ChangeListener | None = None
        """Called by the queries of watched tables. Without it they do not read the changed rows."""
        self._watch = None if self.dialect == "sqlite" else Watchdog(self.url)
        self._spare: list[Connection] = []
        self._max_spare = _MAX_SPARE if self.dialect == "sqlite" and not small else 0
        if small:
            self._writer = self._reader = _create_small_engine(self.url, pool_size + max_overflow, synchronous)
            return
        self._writer, self._reader = _create_engines(self.url, self._watch, pool_size, max_overflow, pool_timeout)
        if self._lock is not None:
            event.listen(
                self._writer, "connect", _build_pragma_listener(f"synchronous={synchronous}", "busy_timeout=0")
            )

    @contextmanager
    def read(self) -> Iterator[Connection]:
        """Yield a connection in autocommit mode: each statement sees the data committed when it starts."""
        try:
            connection = self._spare.pop()
            connection.observer = self.observer
        except IndexError:
            connection = connect(self._reader, self.observer)
        try:
            yield connection
        except BaseException:
            connection.close()
            raise
        if len(self._spare) < self._max_spare:
            self._spare.append(connection)
            if not self._max_spare:  # another thread has called `retire` since the comparison
                self._close_spare()
        else:
            connection.close()

    def _close_spare(self) -> None:
        while self._spare:
            with suppress(IndexError):  # another thread has taken the last one
                self._spare.pop().close()

    @contextmanager
    def connect_for_inspection(self) -> Iterator[sa.Connection]:
        """Yield a regular SQLAlchemy connection, which `sa.inspect` needs to examine the schema."""
        with self._reader.connect() as connection:
            yield connection

    @contextmanager
    def write(self) -> Iterator[Connection]:
        """Yield a connection in a transaction that commits on exit and rolls back on error. Must not be nested.

        Raises DatabaseLocked or OperationalError if another process keeps an SQLite file locked for two seconds.
        """
        depth = getattr(_open, "depth", 0)
        _open.depth = depth + 1
        try:
            if self._lock is None:
                with self._transaction(None) as connection:
                    yield connection
            else:
                with self._lock.hold(), self._transaction(self._lock) as connection:
                    yield connection
        finally:
            _open.depth = depth
        if connection.announced and self.on_announced is not None:
            self.on_announced(connection.announced)
        for function in connection.after_commit:
            try:
                function()
            except Exception:  # the transaction is committed, so its caller must not see an error
                LOG.exception("An after-commit callback failed")

    @contextmanager
    def _transaction(self, lock: WriteLock | None) -> Iterator[Connection]:
        connection = connect(self._writer, self.observer)
        connection.on_change = self.on_change
        try:
            if lock is not None:  # the other drivers begin transactions implicitly
                lock.begin(connection.driver)
            yield connection
            connection.commit()
            deadlocks.note_effect()
        except BaseException:
            connection.rollback()
            raise
        finally:
            connection.close()

    @property
    def in_use(self) -> int:
        """The number of connections currently in use."""
        pools: set[Any] = {self._writer.pool, self._reader.pool}
        taken: int = sum(pool.checkedout() for pool in pools)
        return taken - len(self._spare)

    def dispose(self) -> None:
        """Close all connections. The object must not be used afterwards."""
        if self._watch is not None:
            self._watch.stop()
        self._close_spare()
        self._writer.dispose()
        self._reader.dispose()

    def retire(self) -> None:
        """Close all database connections and refuse new ones, permanently.

        This stops a thread that still has this object from opening an SQLite file that replaces the old one.
        """

        def refuse(*_: object) -> None:
            raise sa.exc.TimeoutError("the database is closed")

        for engine in {self._writer, self._reader}:
            event.listen(engine, "do_connect", refuse)
        self._max_spare = 0
        self.dispose()

    def now(self) -> sa.sql.expression.ColumnElement[Any]:
        """Return an SQL expression for the database's time in milliseconds since 1970, a clock shared by all hosts."""
        return self.clock(self.dialect)

    @staticmethod
    def clock(dialect: str) -> sa.sql.expression.ColumnElement[Any]:
        """Return the SQL expression for the database's time in milliseconds since 1970, for the named dialect."""
        return sa.literal_column(_NOW_MS[dialect], sa.BigInteger)


_NOW_MS = {
    "sqlite": "CAST((julianday('now') - 2440587.5) * 86400000.0 AS INTEGER)",
    "postgresql": "CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)",
    "mysql": "CAST(UNIX_TIMESTAMP(SYSDATE(3)) * 1000 AS SIGNED)",
    "mariadb": "CAST(UNIX_TIMESTAMP(SYSDATE(3)) * 1000 AS SIGNED)",
}


def _create_engines(
    url: URL, watch: Watchdog | None, pool_size: int, max_overflow: int, pool_timeout: float
) -> tuple[sa.Engine, sa.Engine]:
    common: dict[str, Any] = {
        **JSON_CODEC,
        "pool_size": pool_size,
        "max_overflow": max_overflow,
        "pool_timeout": pool_timeout,
        "poolclass": QueuePool,
    }
    if watch is None:
        common["connect_args"] = {"isolation_level": None, "check_same_thread": False, "cached_statements": 512}
        writer = create_engine(url, **(common | {"pool_size": 1, "max_overflow": 4}))
        reader = create_engine(url, isolation_level="AUTOCOMMIT", skip_autocommit_rollback=True, **common)
        for each in (writer, reader):
            event.listen(each, "connect", _prepare_sqlite)
        return writer, reader
    common["connect_args"], common["paramstyle"] = get_connect_timeouts(url), POSITIONAL
    common["pool_reset_on_return"] = None  # no transaction is open then: `write` has ended its own, reads have none
    writer = create_engine(url, isolation_level="READ COMMITTED", **common)
    reader = create_engine(url, isolation_level="AUTOCOMMIT", skip_autocommit_rollback=True, **common)
    for each in (writer, reader):
        watch.attach(each)
        _ping_idle_connections(each)
        if url.get_backend_name() != "postgresql":
            event.listen(each, "connect", _use_utc)
    return writer, reader


def _create_small_engine(url: URL, most_connections: int, synchronous: str) -> sa.Engine:
    engine = create_engine(
        url,
        poolclass=QueuePool,
        pool_size=2,
        max_overflow=most_connections - 2,
        pool_use_lifo=True,
        pool_reset_on_return=None,
        connect_args={"isolation_level": None, "check_same_thread": False, "cached_statements": 16},
        **JSON_CODEC,
    )
    event.listen(engine, "connect", _prepare_sqlite)
    event.listen(
        engine, "connect", _build_pragma_listener(f"synchronous={synchronous}", "cache_size=4", "shrink_memory")
    )
    return engine


_PING_AFTER_IDLE = 1.0
"""Seconds without use after which a pooled connection is pinged before it is used again. A restart of the server takes
longer, and a ping before every use would cost as much as a statement."""


def _ping_idle_connections(engine: sa.Engine) -> None:
    def checked_in(_connection: Any, record: Any) -> None:
        record.info["idle_since"] = clock.monotonic()

    def checked_out(connection: Any, record: Any, _proxy: Any) -> None:
        since = record.info.get("idle_since")
        if since is None or clock.monotonic() - since < _PING_AFTER_IDLE:
            return
        dialect = engine.dialect
        try:
            dialect.do_ping(connection)
        except dialect.loaded_dbapi.Error as error:
            raise sa.exc.InvalidatePoolError from error  # the pool then opens a new connection

    event.listen(engine, "checkin", checked_in)
    event.listen(engine, "checkout", checked_out)


def _use_utc(connection: Any, _record: object) -> None:
    """Set the session's time zone to UTC. SYSDATE uses local time, which is ambiguous when DST ends."""
    cursor = connection.cursor()
    cursor.execute("SET time_zone = '+00:00'")
    cursor.close()


def _prepare_sqlite(connection: Any, _record: object) -> None:
    for pragma in (f"busy_timeout={int(LOCK_TIMEOUT * 1000)}", "foreign_keys=ON"):
        connection.execute(f"PRAGMA {pragma}")
    wal.enable(connection)
    connection.create_function("regexp", 2, regex.sql_regexp, deterministic=True)


def _build_pragma_listener(*pragmas: str) -> Callable[[Any, object], None]:
    def execute(connection: Any, _record: object) -> None:
        for pragma in pragmas:
            connection.execute(f"PRAGMA {pragma}")

    return execute
