"""The log file survives full disks, deletion and its own growth, and logging never fails because of it."""

from __future__ import annotations

import errno
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import pytest

from kilonova.core.log_file import DeferredHandler, LogFile


class Disk:
    """A replacement for `os.write` that simulates a disk with limited free space."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.room = 10**9
        self._write = os.write
        monkeypatch.setattr("os.write", self.write)

    def write(self, file: int, data: bytes) -> int:
        if not self.room:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        done = self._write(file, data[: self.room])
        self.room -= done
        return done


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Disk:
    return Disk(monkeypatch)


@contextmanager
def logger(path: Path, **size: int) -> Iterator[tuple[logging.Logger, DeferredHandler]]:
    handler = DeferredHandler(LogFile(str(path), **size))
    made = logging.Logger("hen")
    made.addHandler(handler)
    try:
        yield made, handler
    finally:
        handler.close()


def test_lines_that_find_no_room_are_dropped_and_the_next_one_says_how_many(tmp_path: Path, disk: Disk) -> None:
    path = tmp_path / "x.log"
    with logger(path) as (log, handler):
        log.error("first")
        disk.room = len("second\nth")
        for word in ("second", "third", "fourth"):
            log.error(word)
        disk.room = 10**9
        log.error("fifth")
        assert handler.dropped == 2
    assert path.read_text().splitlines() == [
        "first",
        "second",
        "th",
        "2 log lines could not be written before this one: no space left on device",
        "fifth",
    ]


def test_a_file_that_was_moved_or_deleted_is_made_anew(tmp_path: Path) -> None:
    path = tmp_path / "x.log"
    with logger(path) as (log, _):
        log.error("first")
        path.rename(tmp_path / "moved")
        log.error("second")
        assert path.read_text() == "second\n"
        path.unlink()
        log.error("third")
        assert path.read_text() == "third\n"


def test_a_folder_that_is_gone_costs_lines_and_no_exception(tmp_path: Path) -> None:
    folder = tmp_path / "logs"
    folder.mkdir()
    with logger(folder / "x.log") as (log, handler):
        log.error("first")
        folder.rename(tmp_path / "moved")
        log.error("second")
        assert handler.dropped == 1
        folder.mkdir()
        log.error("third")
        assert (folder / "x.log").read_text().endswith("no such file or directory\nthird\n")


def test_the_file_is_rotated_at_its_size_and_few_are_kept(tmp_path: Path) -> None:
    path = tmp_path / "x.log"
    with logger(path, max_bytes=25, backups=2) as (log, _):
        for number in range(10):
            log.error("line %05d", number)  # eleven bytes each
    assert sorted(file.name for file in tmp_path.iterdir()) == ["x.log", "x.log.1", "x.log.2"]
    texts = [(tmp_path / name).read_text() for name in ("x.log.2", "x.log.1", "x.log")]
    assert "".join(texts) == "".join(f"line {number:05d}\n" for number in range(4, 10))


def test_a_line_that_cannot_even_be_formatted_does_no_harm(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    class Odd:
        def __str__(self) -> str:
            raise LookupError

    with logger(tmp_path / "x.log") as (log, _):
        log.error("%s", Odd())
        log.error("next")
    assert (tmp_path / "x.log").read_text() == "next\n"
    assert "LookupError" in capsys.readouterr().err


@pytest.mark.parametrize("place", ["logging.Formatter.format", "kilonova.core.log_file.LogFile.append"])
def test_lines_that_find_no_memory_are_counted_and_not_printed(tmp_path, capsys, place) -> None:
    with logger(tmp_path / "x.log") as (log, handler):
        with mock.patch(place, side_effect=MemoryError):
            log.error("first")
            log.error("second")
        log.error("third")
        assert handler.dropped == 2
    notice = "2 log lines could not be written before this one: out of memory"
    assert (tmp_path / "x.log").read_text().splitlines() == [notice, "third"]
    assert capsys.readouterr().err == ""


def test_lines_are_written_at_once_without_memory_for_the_thread(tmp_path) -> None:
    with logger(tmp_path / "x.log") as (log, _), mock.patch("kilonova.core.concurrency.runtime.get") as get:
        get().create_loop.side_effect = MemoryError
        log.info("first")
        log.info("second")
        assert (tmp_path / "x.log").read_text() == "first\nsecond\n"
