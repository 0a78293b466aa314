"""SQLite writes wait a bounded time for the write lock, and the configured SQLite settings apply."""

from __future__ import annotations

import sqlite3
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import sqlalchemy as sa

from kilonova.core.errors import TryAgain
from kilonova.sql.engine import Database
from kilonova.sql.local_store import LOCK_TIMEOUT
from kilonova.sql.transient_errors import to_try_again
from kilonova.sql.write_lock import DatabaseLocked
from tests.support.concurrency import run_threads


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    made = Database(f"sqlite:///{tmp_path}/x.db")
    with made.write() as connection:
        connection.driver.execute("CREATE TABLE t (a INTEGER)")
    yield made
    made.dispose()


def fails(database: Database) -> tuple[Exception, float]:
    """Return the exception that a write raises, and the seconds until it does."""
    began = time.monotonic()
    with pytest.raises(sa.exc.SQLAlchemyError) as error, database.write():
        pass
    return error.value, time.monotonic() - began


@pytest.mark.integration
def test_a_write_waits_two_seconds_for_another_process(database: Database, tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "x.db", isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        error, seconds = fails(database)
        assert seconds > LOCK_TIMEOUT * 0.9
        assert isinstance(to_try_again(error), TryAgain)
        with database.read() as connection:
            assert connection.driver.execute("SELECT count(*) FROM t").fetchone()[0] == 0
    with database.write() as connection:
        connection.driver.execute("INSERT INTO t VALUES (1)")


@pytest.mark.integration
def test_a_write_gives_up_waiting_for_a_single_one_of_ours(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kilonova.sql.write_lock.WRITE_TIMEOUT", 1.0)
    begun, go = threading.Event(), threading.Event()

    def hold() -> None:
        with database.write():
            begun.set()
            go.wait(60)

    holder = threading.Thread(target=hold)
    holder.start()
    assert begun.wait(60)
    error, seconds = fails(database)
    go.set()
    holder.join()
    assert isinstance(error, DatabaseLocked)
    assert isinstance(to_try_again(error), TryAgain)
    assert seconds > 0.9


@pytest.mark.integration
def test_writes_that_others_overtake_all_get_their_turn(database: Database) -> None:
    wrong: list[Exception] = []

    def work() -> None:
        try:
            for _ in range(100):
                with database.write() as connection:
                    connection.driver.execute("INSERT INTO t VALUES (1)")
        except sa.exc.SQLAlchemyError as error:
            wrong.append(error)

    run_threads([threading.Thread(target=work) for _ in range(12)])
    assert wrong == []


@pytest.mark.parametrize(("asked", "number"), [("normal", 1), ("full", 2)])
def test_writes_wait_for_the_disk_where_that_is_asked_for(tmp_path: Path, asked: str, number: int) -> None:
    database = Database(f"sqlite:///{tmp_path}/x.db", synchronous=asked)
    with database.write() as connection:
        assert connection.driver.execute("PRAGMA synchronous").fetchone()[0] == number
    database.dispose()
