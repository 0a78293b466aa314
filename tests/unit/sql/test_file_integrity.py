"""SQLite files are looked at without being changed, also those of a process that was killed."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kilonova.sql import file_integrity
from kilonova.sql.file_integrity import DatabaseFileDamaged, DatabaseFileUnusable
from kilonova.sql.sqlite_backup import DatabaseDamaged, copy_together


def killed(place: Path) -> Path:
    """A database whose newest changes are in the write-ahead log only."""
    with closing(sqlite3.connect(place / "live.db", isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("CREATE TABLE t (a TEXT)")
        connection.executemany("INSERT INTO t VALUES (?)", [("x" * 500,)] * 100)
        for ending in ("", "-wal"):
            shutil.copy(place / f"live.db{ending}", place / f"x.db{ending}")
    return place / "x.db"


def test_a_file_with_a_write_ahead_log_is_whole(tmp_path: Path) -> None:
    path = killed(tmp_path)
    was = path.read_bytes()
    assert file_integrity.read_cloud_id(path) == 0
    file_integrity.check(path)
    assert path.read_bytes() == was


def test_the_number_of_its_cloud_is_in_the_file_at_once(tmp_path: Path) -> None:
    path = killed(tmp_path)
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("SELECT * FROM t").fetchone()  # somebody uses it
        file_integrity.set_cloud_id([path], 2_000_000_000)
        assert file_integrity.read_cloud_id(path) == 2_000_000_000


def test_a_file_that_is_cut_off_is_damaged(tmp_path: Path) -> None:
    path = tmp_path / "x.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("CREATE TABLE t (a TEXT)")
        connection.executemany("INSERT INTO t VALUES (?)", [("x" * 500,)] * 100)
    path.write_bytes(path.read_bytes()[:-4096])
    with pytest.raises(DatabaseFileDamaged, match="backup"):
        file_integrity.check(path)


def test_a_path_that_leads_nowhere_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(DatabaseFileUnusable, match=r"file/x\.db cannot be used: not a directory\."):
        file_integrity.read_cloud_id(tmp_path / "file/x.db")


@pytest.mark.parametrize("rest", [b"", b"SQLite format 3\0"])
def test_a_damaged_file_is_not_copied(tmp_path: Path, rest: bytes) -> None:
    (tmp_path / "x.db").write_bytes(rest + b"no page of a database" * 500)
    with pytest.raises(DatabaseDamaged, match=r"x\.db is damaged and cannot be copied: "):
        copy_together({tmp_path / "x.db": tmp_path / "copy.db"}, lambda: None)
