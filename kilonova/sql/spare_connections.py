"""Recently used connections, kept outside SQLAlchemy's pool.

The pool's bookkeeping costs as much as a short statement. It also closes an overflow connection as soon as it is
returned, so that a busy process would connect again and again.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import event

from kilonova.core import clock
from kilonova.sql.watchdog import Watchdog

_MAX_IDLE: Final = 1.0
"""Seconds without use after which a connection to a server returns to the pool, which pings it before the next use. A
restart of the server takes longer, and a ping before every use would cost as much as a statement."""
_IDLE_SINCE: Final = "idle_since"


class SpareConnections:
    """A source of an engine's raw connections, which reuses the most recent ones. Thread-safe.

    most: the maximum number of spare connections. They count against the limits of the pool.
    watch: the watchdog of a database server; None for SQLite.
    writes: whether the connections run transactions.
    """

    def __init__(self, engine: sa.Engine, most: int, watch: Watchdog | None = None, *, writes: bool = False) -> None:
        self.engine, self.most, self._watch = engine, most, watch
        self._spare: list[Any] = []
        self._waiting: list[None] = []  # one item for each thread that may be waiting for the pool
        if watch is not None:
            watch.attach(engine, self._release_idle, short_transactions=writes)
            event.listen(engine, "checkout", self._check_on_checkout)

    def __len__(self) -> int:
        return len(self._spare)

    def take(self) -> Any:
        """Return a connection. Raises SQLAlchemy's errors."""
        if self._watch is not None:
            self._watch.begin_use()
        return self._take_spare() or self._take_from_pool()

    def put(self, pooled: Any) -> None:
        """Take back a connection that has no open transaction."""
        if pooled.dbapi_connection is None:  # it is broken
            pooled.close()
            return
        if self._watch is not None:
            pooled.info[_IDLE_SINCE] = clock.monotonic()
        if len(self._spare) >= self.most:
            pooled.close()
            return
        self._spare.append(pooled)
        if self._waiting or not self.most:  # checked after the append, so that no thread misses the connection
            self.release()

    def release(self) -> None:
        """Return all spare connections to the pool."""
        with suppress(IndexError):
            while True:
                self._spare.pop().close()

    def _take_spare(self) -> Any:
        try:
            pooled = self._spare.pop()
        except IndexError:
            return None
        if self._watch is not None and (_is_idle(pooled) or self._watch.is_outdated(pooled.dbapi_connection)):
            pooled.close()
            self.release()  # the others are older
            return None
        return pooled

    def _take_from_pool(self) -> Any:
        dialect = self.engine.dialect
        self._waiting.append(None)
        try:
            return self._take_spare() or self.engine.raw_connection()
        except dialect.loaded_dbapi.Error as error:
            lost, dbapi_error = dialect.is_disconnect(error, None, None), dialect.loaded_dbapi.Error
            raise sa.exc.DBAPIError.instance(
                None, None, error, dbapi_error, connection_invalidated=lost, dialect=dialect
            ) from error
        finally:
            self._waiting.pop()

    def _release_idle(self) -> None:
        for pooled in list(self._spare):
            with suppress(ValueError):  # another thread has taken it
                if _is_idle(pooled):
                    self._spare.remove(pooled)
                    pooled.close()

    def _check_on_checkout(self, connection: Any, record: Any, _proxy: Any) -> None:
        """Make the pool replace a connection that is outdated, or idle and broken. A new one is accepted."""
        assert self._watch is not None
        self._watch.begin_use()
        if _IDLE_SINCE not in record.info:
            record.info[_IDLE_SINCE] = clock.monotonic()
        elif self._watch.is_outdated(connection):
            raise sa.exc.DisconnectionError
        elif _is_idle(record):
            dialect = self.engine.dialect
            try:
                dialect.do_ping(connection)
            except dialect.loaded_dbapi.Error as error:
                self._watch.note_loss(connection)
                raise sa.exc.DisconnectionError from error


def _is_idle(pooled: Any) -> bool:
    return bool(clock.monotonic() - pooled.info[_IDLE_SINCE] >= _MAX_IDLE)
