"""The Database class: one connection pool for autocommit reads, and one for write transactions.

SQLite runs in WAL mode. Writers of this process queue at a lock (`write_lock`), because SQLite's busy handler polls and
can starve a writer; transactions begin IMMEDIATE, so they never have to upgrade a read lock. PostgreSQL and MariaDB use
READ COMMITTED. Build statements once, at import, with bind parameters: building one costs as much as running it.
"""

from __future__ import annotations

import logging
import sqlite3
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL
from sqlalchemy.pool import QueuePool

from kilonova.core import clock, json, regex
from kilonova.sql import deadlocks, open_transaction
from kilonova.sql.connection import POSITIONAL, ChangeListener, Connection, Observer
from kilonova.sql.local_store import LOCK_TIMEOUT
from kilonova.sql.spare_connections import SpareConnections
from kilonova.sql.urls import create_engine, parse
from kilonova.sql.watchdog import Watchdog
from kilonova.sql.write_lock import WriteLock

LOG = logging.getLogger(__name__)

JSON_CODEC: Final[dict[str, Any]] = {"json_serializer": json.dump_str, "json_deserializer": json.loads}

_MAX_SQLITE_SPARE: Final = 4  # connections
WAL_TIMEOUT: Final = 30.0
_WAL_PAUSE: Final = 0.01


class _Writing(threading.local):
    connection: Connection | None = None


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
        self._writing = _Writing()
        self.observer: Observer | None = None
        self.on_announced: Callable[[Sequence[str]], None] | None = None
        """Called after a commit, on the same thread, with the ids passed to `Connection.announce`."""
        self.on_change: ChangeListener | None = None
        """Called by the queries of watched tables. Without it they do not read the changed rows."""
        self.watch = None if self.dialect == "sqlite" else Watchdog(self.url)
        if small:
            self._writer = self._reader = _create_small_engine(self.url, pool_size + max_overflow, synchronous)
        else:
            self._writer, self._reader = _create_engines(self.url, pool_size, max_overflow, pool_timeout)
        if self._lock is not None and not small:
            event.listen(
                self._writer, "connect", _build_pragma_listener(f"synchronous={synchronous}", "busy_timeout=0")
            )
        most = 0 if small else _MAX_SQLITE_SPARE if self.watch is None else sys.maxsize
        self._for_writes = SpareConnections(self._writer, most, self.watch, writes=True)
        self._for_reads = SpareConnections(self._reader, most, self.watch)

    @contextmanager
    def read(self) -> Iterator[Connection]:
        """Yield a connection in autocommit mode: each statement sees the data committed when it starts.

        Inside a write transaction, see `open_transaction.share_with_reads`.
        """
        if open_transaction.current.is_shared and self._writing.connection is not None:
            yield self._writing.connection
            return
        pooled = self._for_reads.take()
        try:
            yield Connection(pooled, self._reader.dialect, self.observer, self.watch)
        finally:
            self._for_reads.put(pooled)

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
        open_transaction.current.depth += 1
        try:
            if self._lock is None:
                with self._transaction(None) as connection:
                    yield connection
            else:
                with self._lock.hold(), self._transaction(self._lock) as connection:
                    yield connection
        finally:
            open_transaction.current.depth -= 1
        if connection.announced and self.on_announced is not None:
            self.on_announced(connection.announced)
        for function in connection.after_commit:
            try:
                function()
            except Exception:  # the transaction is committed, so its caller must not see an error
                LOG.exception("An after-commit callback failed")

    @contextmanager
    def _transaction(self, lock: WriteLock | None) -> Iterator[Connection]:
        pooled = self._for_writes.take()
        connection = Connection(pooled, self._writer.dialect, self.observer, self.watch)
        connection.on_change = self.on_change
        outer, self._writing.connection = self._writing.connection, connection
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
            self._writing.connection = outer
            self._for_writes.put(pooled)

    @property
    def in_use(self) -> int:
        """The number of connections currently in use."""
        pools: set[Any] = {self._writer.pool, self._reader.pool}
        taken: int = sum(pool.checkedout() for pool in pools)
        return taken - len(self._for_reads) - len(self._for_writes)

    def dispose(self) -> None:
        """Close all connections. The object must not be used afterwards."""
        if self.watch is not None:
            self.watch.stop()
        self._for_reads.release()
        self._for_writes.release()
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
        self._for_reads.most = self._for_writes.most = 0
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


def _create_engines(url: URL, pool_size: int, max_overflow: int, pool_timeout: float) -> tuple[sa.Engine, sa.Engine]:
    common: dict[str, Any] = {
        **JSON_CODEC,
        "pool_size": pool_size,
        "max_overflow": max_overflow,
        "pool_timeout": pool_timeout,
        "poolclass": QueuePool,
        "pool_use_lifo": True,
    }
    if url.get_backend_name() == "sqlite":
        common["connect_args"] = {"isolation_level": None, "check_same_thread": False, "cached_statements": 512}
        writer = create_engine(url, **(common | {"pool_size": 1, "max_overflow": 4}))
        reader = create_engine(url, isolation_level="AUTOCOMMIT", skip_autocommit_rollback=True, **common)
        for each in (writer, reader):
            event.listen(each, "connect", _prepare_sqlite)
        return writer, reader
    common["paramstyle"] = POSITIONAL
    common["pool_reset_on_return"] = None  # no transaction is open then: `write` has ended its own, reads have none
    writer = create_engine(url, isolation_level="READ COMMITTED", **common)
    reader = create_engine(url, isolation_level="AUTOCOMMIT", skip_autocommit_rollback=True, **common)
    if url.get_backend_name() != "postgresql":
        for each in (writer, reader):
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


def _use_utc(connection: Any, _record: object) -> None:
    """Set the session's time zone to UTC. SYSDATE uses local time, which is ambiguous when DST ends."""
    cursor = connection.cursor()
    cursor.execute("SET time_zone = '+00:00'")
    cursor.close()


def _prepare_sqlite(connection: Any, _record: object) -> None:
    for pragma in (f"busy_timeout={int(LOCK_TIMEOUT * 1000)}", "foreign_keys=ON"):
        connection.execute(f"PRAGMA {pragma}")
    enable_wal(connection)
    connection.create_function("regexp", 2, regex.sql_regexp, deterministic=True)


def _build_pragma_listener(*pragmas: str) -> Callable[[Any, object], None]:
    def execute(connection: Any, _record: object) -> None:
        for pragma in pragmas:
            connection.execute(f"PRAGMA {pragma}")

    return execute


def enable_wal(connection: sqlite3.Connection) -> None:
    """Switch an SQLite file to write-ahead logging (WAL), retrying while the file is locked.

    If another connection is writing, SQLite ignores its own busy timeout, because the switch begins with a read lock.
    Raises sqlite3.OperationalError if the file stays locked for TIMEOUT seconds.
    """
    deadline = clock.monotonic() + WAL_TIMEOUT
    while True:
        try:
            connection.execute("PRAGMA journal_mode=WAL")
            return
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_BUSY or clock.monotonic() >= deadline:
                raise
        clock.sleep(_WAL_PAUSE)
