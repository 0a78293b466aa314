"""Another process holds SQLite's write lock (a backup, a shell): writes are refused, reads go on, work waits."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.faults.load_during_fault import (
    WORKERS,
    RequestResults,
    assert_recovers,
    build_usual_requests,
    cloud,
    send_requests_continuously,
)


@contextmanager
def locked(directory: Path, *names: str) -> Iterator[None]:
    """These databases, written to by somebody else."""
    connections = [sqlite3.connect(directory / "databases" / f"{name}.db", isolation_level=None) for name in names]
    try:
        for connection in connections:
            connection.execute("BEGIN IMMEDIATE")
        yield
    finally:
        for connection in connections:
            with closing(connection):
                connection.rollback()


@pytest.mark.parametrize("names", [("api",), ("cell1",), ("api", "cell1", "placement", "identity", "network")])
def test_writes_are_refused_and_reads_go_on_while_databases_are_locked(tmp_path: Path, names: tuple[str, ...]) -> None:
    with cloud(tmp_path / "state") as here:
        asks = build_usual_requests(here)
        with assert_recovers(here):
            with locked(here.directory, *names):
                seen: RequestResults = send_requests_continuously(asks)
            seen.check()
            assert seen.refused("read") == 0
            if "api" in names:
                assert seen.refused("write") == len(seen.of("write"))
            assert len(seen.of("read")) > WORKERS // 2
