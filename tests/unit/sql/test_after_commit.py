"""Callbacks that run after a transaction commits."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from kilonova.sql.engine import Database
from kilonova.sql.open_transaction import in_transaction


def test_they_run_after_the_commit_and_not_after_a_rollback(tmp_path: Path) -> None:
    database = Database(f"sqlite:///{tmp_path}/a.db")
    seen: list[bool] = []
    with database.write() as connection:
        connection.after_commit.append(lambda: seen.append(in_transaction()))
        assert not seen
    assert seen == [False]
    with suppress(ValueError), database.write() as connection:
        connection.after_commit.append(lambda: seen.append(True))
        raise ValueError
    assert seen == [False]
    database.dispose()


def test_their_errors_do_not_reach_whoever_has_committed(tmp_path: Path) -> None:
    database = Database(f"sqlite:///{tmp_path}/a.db")
    seen: list[str] = []
    with database.write() as connection:
        connection.after_commit += [lambda: seen[0], lambda: seen.append("next")]
    assert seen == ["next"]
    database.dispose()
