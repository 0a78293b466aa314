"""Access to another service's database in one transaction: a read-only snapshot, or a writable one."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from urllib.parse import quote

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL, Connection
from sqlalchemy.pool import NullPool

from kilonova.sql.connectivity import DatabaseRejected, DatabaseUnreachable
from kilonova.sql.engine import JSON_CODEC
from kilonova.sql.error_kinds import format_error, is_unreachable
from kilonova.sql.urls import create_engine, mask_password, parse
from kilonova.sql.watchdog import watch_engine

_DRIVER = re.compile(r"^([a-z]+)\+\w+:")


@contextmanager
def open_snapshot(address: str) -> Iterator[Connection]:
    """Yield a connection in a read-only transaction whose snapshot is taken by its first query.

    A driver named in the URL is replaced by Kilonova's default, because the other service's driver may not be installed
    here. Raises DatabaseUrlInvalid, DatabaseUnreachable and DatabaseRejected.
    """
    url = parse(_DRIVER.sub(r"\1:", address))
    with (
        watch_engine(_create_engine(url)) as engine,
        translate_errors(url),
        engine.connect() as connection,
        connection.begin(),
    ):
        yield connection


class SnapshotPool:
    """Connections for many short read-only transactions. Thread-safe. Raises DatabaseUrlInvalid."""

    def __init__(self, address: str) -> None:
        self._stack = ExitStack()
        url = parse(_DRIVER.sub(r"\1:", address))
        self.engine = self._stack.enter_context(watch_engine(_create_engine(url, pooled=True)))

    @contextmanager
    def open(self) -> Iterator[Connection]:
        """Yield a connection as `open_snapshot` does. Only the errors of connecting are converted."""
        with translate_errors(self.engine.url):
            connection = self.engine.connect()
        with connection:
            yield connection

    def close(self) -> None:
        """Close the connections."""
        self._stack.close()


@contextmanager
def open_for_writing(address: str) -> Iterator[Connection]:
    """Yield a connection whose transaction is rolled back unless the caller commits it. Raises as `open_snapshot`."""
    url = parse(_DRIVER.sub(r"\1:", address))
    engine = create_engine(url, poolclass=NullPool)
    with watch_engine(engine), translate_errors(url), engine.connect() as connection:
        yield connection


@contextmanager
def translate_errors(url: URL) -> Iterator[None]:
    """Convert SQLAlchemy's errors to DatabaseUnreachable or DatabaseRejected, with the driver's message."""
    try:
        yield
    except sa.exc.SQLAlchemyError as error:
        kind = DatabaseUnreachable if is_unreachable(error) else DatabaseRejected
        raise kind(database=mask_password(url), reason=format_error(error)) from error


def _create_engine(url: URL, *, pooled: bool = False) -> sa.Engine:
    if url.get_backend_name() == "sqlite":
        return _create_sqlite_engine(url)
    options = {"postgresql_readonly": True} if url.get_backend_name() == "postgresql" else {}
    pool: dict[str, Any] = {"pool_pre_ping": True, "max_overflow": -1} if pooled else {"poolclass": NullPool}
    return create_engine(url, isolation_level="REPEATABLE READ", execution_options=options, **pool, **JSON_CODEC)


def _create_sqlite_engine(url: URL) -> sa.Engine:
    """Open the file read-only: a missing file is not created, and the journal mode does not change."""
    path = f"file:{quote(url.database or '')}?mode=ro"

    def connect() -> sqlite3.Connection:
        return sqlite3.connect(path, uri=True, isolation_level=None, timeout=30)

    engine = create_engine(url, poolclass=NullPool, creator=connect, **JSON_CODEC)
    event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    return engine
