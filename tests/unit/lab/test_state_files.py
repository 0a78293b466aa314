"""A process that is killed at any point leaves whole snapshots, and the old state or the new one."""

from __future__ import annotations

import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kilonova.lab.snapshot_files import StateFiles

_DATABASES = ("databases/api.db", "databases/cell1.db", "guests.db", "agent.db")


def _write(directory: Path, version: int) -> None:
    shutil.rmtree(directory / "images", ignore_errors=True)
    for name in ("databases", "images"):
        (directory / name).mkdir(parents=True, exist_ok=True)
    (directory / "images" / str(version)).touch()
    for name in _DATABASES:
        with closing(sqlite3.connect(directory / name)) as database:
            database.execute(f"PRAGMA user_version = {version}")


def _version(directory: Path) -> int:
    """The version that all files of a state have."""
    (image,) = (directory / "images").iterdir()
    for name in _DATABASES:
        with closing(sqlite3.connect(directory / name)) as database:
            assert database.execute("PRAGMA user_version").fetchone() == (int(image.name),)
    return int(image.name)


def test_the_size_of_a_snapshot_is_the_space_that_it_takes(tmp_path: Path) -> None:
    _write(tmp_path, 1)
    with (tmp_path / "images/1").open("wb") as sparse:
        sparse.write(os.urandom(2**20))
        sparse.truncate(2**30)
    files = StateFiles(tmp_path)
    saved = files.save("a", replace=False)
    assert 2**20 <= saved.used < 2**21 < saved.files["images/1"]
    assert files.list_snapshots() == [saved]


def _remains(directory: Path, work: Callable[[], object]) -> list[Path]:
    """Return the directories that a kill before each rename or removal would leave, after start-up recovery."""
    copies: list[Path] = []

    def copying(function: Callable[..., None], *arguments: Any, **more: Any) -> None:
        copies.append(shutil.copytree(directory, directory.with_name(f"killed-{len(copies)}")))
        function(*arguments, **more)

    with pytest.MonkeyPatch.context() as patched:
        for name in ("rename", "unlink", "rmdir"):
            patched.setattr(os, name, partial(copying, getattr(os, name)))
        work()
    for copy in copies:
        StateFiles(copy, durable=False).apply_prepared()
        assert list(copy.glob(".*")) == []
    return copies


@pytest.fixture
def files(tmp_path: Path) -> StateFiles:
    """A state of version 2 with the snapshot `a` of version 1."""
    made = StateFiles(tmp_path / "state", durable=False)
    _write(tmp_path / "state", 1)
    made.save("a", replace=False)
    _write(tmp_path / "state", 2)
    return made


def test_a_killed_restore_leaves_the_old_state_or_the_new_one(files: StateFiles, tmp_path: Path) -> None:
    remains = _remains(tmp_path / "state", lambda: (files.prepare("a"), files.apply_prepared()))
    assert {_version(one) for one in remains} == {1, 2}


def test_a_killed_save_leaves_the_old_snapshot_or_the_new_one(files: StateFiles, tmp_path: Path) -> None:
    remains = _remains(tmp_path / "state", lambda: files.save("a", replace=True))
    assert {_version(one / "snapshots/a") for one in remains} == {1, 2}
