"""Databases of a test's own on the servers that KILONOVA_TEST_POSTGRESQL and KILONOVA_TEST_MARIADB name."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from kilonova.core import ids
from kilonova.sql.urls import create_engine

SERVERS = {"postgresql": "KILONOVA_TEST_POSTGRESQL", "mariadb": "KILONOVA_TEST_MARIADB"}
DRIVERS = [("postgresql", "psycopg"), ("mariadb", "pymysql"), ("mariadb", "mysqldb")]
"""Each kind of server with each of its drivers."""


@contextmanager
def databases(kind: str, names: tuple[str, ...], options: str = "") -> Iterator[Callable[[str], str]]:
    """Create a temporary database per name, and yield a function that maps a name to its URL.

    options: those of CREATE DATABASE. Skips the test, and says why, where there is no server.
    """
    if kind == "sqlite":
        with tempfile.TemporaryDirectory() as directory:
            yield lambda name: f"sqlite:///{directory}/kilonova_{name}.db"
        return
    url = os.environ.get(SERVERS[kind])
    if not url:
        pytest.skip(f"{SERVERS[kind]} names no server")
    server = create_engine(sa.make_url(url), isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)  # keeps no connection
    prefix = f"kilonova_test_{ids.new_hex()[:8]}"
    force = " WITH (FORCE)" if kind == "postgresql" else ""

    def do(statement: str) -> None:
        with server.connect() as connection:
            connection.execute(sa.text(statement))

    for name in names:
        do(f"CREATE DATABASE {prefix}_{name} {options}")
    try:
        yield lambda name: server.url.set(database=f"{prefix}_{name}").render_as_string(hide_password=False)
    finally:
        for name in names:
            do(f"DROP DATABASE {prefix}_{name}{force}")
        server.dispose()


@contextmanager
def database_with_driver(kind: str, driver: str) -> Iterator[str]:
    """Create a temporary database, and yield its URL with one of `DRIVERS`."""
    with databases(kind, ("driver",)) as url:
        scheme, separator, rest = url("driver").partition("://")
        yield f"{scheme.partition('+')[0]}+{driver}{separator}{rest}"
