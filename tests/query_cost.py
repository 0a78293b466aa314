"""Measures how many rows SQL statements read, on each kind of database, and how many calls code makes."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import sqlalchemy as sa

from kilonova.sql.connection import Result
from kilonova.sql.engine import Database


def analyse(database: Database, *tables: str) -> None:
    """Update the query planner's statistics for these tables.

    On PostgreSQL, also remove the index entries of rows that earlier tests have deleted: bitmap scans count them.
    """
    words = {"sqlite": "ANALYZE", "postgresql": "VACUUM (ANALYZE, INDEX_CLEANUP ON)"}
    with database.read() as connection:
        for table in tables:
            connection.execute(sa.text(f"{words.get(database.dialect, 'ANALYZE TABLE')} {table}"))


def count_calls(run: Callable[[], Any]) -> int:
    """Return the number of calls of functions, also built-in ones, that `run` makes in this thread."""
    calls, before = 0, sys.getprofile()

    def count(frame: Any, event: str, argument: Any) -> None:
        nonlocal calls
        calls += event in ("call", "c_call")

    sys.setprofile(count)
    try:
        run()
    finally:
        sys.setprofile(before)
    return calls


def count_sqlite_steps(database: Database, run: Callable[[], Any]) -> int:
    """Return the steps of SQLite's virtual machine, in hundreds, for the reads that `run` makes in this thread."""
    with database.read() as connection:
        driver = connection.driver
    return _steps(driver, run)


def _steps(driver: Any, run: Callable[[], Any]) -> int:
    """SQLite: steps of its virtual machine, in hundreds. Each row takes several."""
    steps = 0

    def count() -> int:
        nonlocal steps
        steps += 1
        return 0

    driver.set_progress_handler(count, 100)
    run()
    driver.set_progress_handler(None, 0)
    return steps


def _handed_out(connection: sa.Connection, run: Callable[[], Any]) -> int:
    """MariaDB: rows and index entries that the storage engine handed out."""

    def so_far() -> int:
        return sum(int(row[1]) for row in connection.exec_driver_sql("SHOW SESSION STATUS LIKE 'Handler_read%%'"))

    before = so_far()
    run()
    return so_far() - before


def _taken(plan: dict[str, Any]) -> int:
    """PostgreSQL: rows that the nodes of an executed plan took from tables and indexes."""
    rows = sum(plan.get(name, 0) for name in ("Actual Rows", "Rows Removed by Filter", "Rows Removed by Index Recheck"))
    own = int(rows * plan["Actual Loops"]) if "Scan" in plan["Node Type"] else 0
    return own + sum(map(_taken, plan.get("Plans", ())))


class ReadMeter:
    """A stand-in for a database and its connection that adds up how much each statement reads."""

    def __init__(self, connection: sa.Connection) -> None:
        self._connection, self.dialect = connection, connection.dialect
        self.cost, self.texts = 0, list[str]()

    @contextmanager
    def read(self) -> Iterator[ReadMeter]:
        yield self

    def execute(self, statement: sa.Select[Any], values: dict[str, Any] | None = None) -> Any:
        """Run a statement, and note how much it reads."""
        filled = statement.params(**(values or {}))
        text = str(filled.compile(self._connection, compile_kwargs={"literal_binds": True}))
        if self.dialect.name == "postgresql":
            (plan,) = self._connection.exec_driver_sql(f"EXPLAIN (ANALYZE, FORMAT JSON) {text}").scalar_one()
            cost = _taken(plan["Plan"])
        else:
            driver = self._connection.connection.driver_connection
            measure, source = (_steps, driver) if self.dialect.name == "sqlite" else (_handed_out, self._connection)
            cost = measure(source, lambda: self._connection.execute(filled).all())
        self.cost += cost
        self.texts.append(f"{cost}: {text}")
        return Result(list(self._connection.execute(filled)), 0, None)
