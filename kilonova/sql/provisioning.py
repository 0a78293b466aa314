"""Finds out whether a database exists on its server, and creates it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.pool import NullPool

from kilonova.sql import urls
from kilonova.sql.connectivity import DatabaseRejected, DatabaseUnreachable
from kilonova.sql.external_database import translate_errors


def exists(address: str) -> bool:
    """Return whether a database exists. Raises DatabaseUrlInvalid, DatabaseUnreachable and DatabaseRejected."""
    url = urls.parse(address)
    if url.get_backend_name() == "sqlite":
        return Path(url.database or "").exists()
    try:
        with _connect(url, url):
            return True
    except (DatabaseUnreachable, DatabaseRejected):
        listing = "SELECT datname FROM pg_database" if _is_postgresql(url) else "SHOW DATABASES"
        with _connect(_get_server_url(url), url) as connection:
            if url.database in connection.exec_driver_sql(listing).scalars().all():
                raise
    return False


def create(address: str) -> None:
    """Create a database unless it exists; SQLite does so when a file is opened. Raises what `exists` does."""
    url = urls.parse(address)
    if url.get_backend_name() != "sqlite" and not exists(address):
        with _connect(_get_server_url(url), url) as connection:
            name = connection.dialect.identifier_preparer.quote_identifier(url.database or "")
            encoding = "ENCODING 'UTF8' TEMPLATE template0" if _is_postgresql(url) else ""
            connection.exec_driver_sql(f"CREATE DATABASE {name} {encoding}")


def _is_postgresql(url: sa.URL) -> bool:
    return url.get_backend_name() == "postgresql"


def _get_server_url(url: sa.URL) -> sa.URL:
    return url.set(database="postgres" if _is_postgresql(url) else "information_schema")


@contextmanager
def _connect(url: sa.URL, named_in_errors: sa.URL) -> Iterator[sa.Connection]:
    engine = urls.create_engine(url, poolclass=NullPool, isolation_level="AUTOCOMMIT")
    with translate_errors(named_in_errors), engine.connect() as connection:
        yield connection
