"""The switch of a new SQLite file to WAL mode while another process writes to it."""

import sqlite3
from contextlib import closing

import pytest

from kilonova.sql import engine
from kilonova.sql.engine import Database


@pytest.fixture
def writer(tmp_path):
    with closing(sqlite3.connect(tmp_path / "new.db", isolation_level=None)) as connection:
        connection.execute("BEGIN IMMEDIATE")
        connection.execute("CREATE TABLE t (x)")
        yield connection


def test_the_first_connection_waits_for_the_writer(writer, tmp_path, monkeypatch):
    monkeypatch.setattr(engine.clock, "sleep", lambda _seconds: writer.commit())
    database = Database(f"sqlite:///{tmp_path}/new.db")
    with database.read():
        assert (tmp_path / "new.db").read_bytes()[18] == 2  # the header's mark of WAL mode
    database.dispose()


def test_a_writer_that_never_ends_is_an_error(writer, tmp_path, monkeypatch):
    monkeypatch.setattr(engine, "WAL_TIMEOUT", 0)
    with closing(sqlite3.connect(tmp_path / "new.db")) as other, pytest.raises(sqlite3.OperationalError, match="lock"):
        engine.enable_wal(other)
