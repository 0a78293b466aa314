"""A failed start is reported in one sentence with exit code 1, and changes nothing on disk."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from kilonova import __version__
from tests.faults.small_disk import small_disk
from tests.support.cloud_process import NETWORKS, up
from tests.support.processes import KILONOVA

CLOUDS = ("one", "other")


@pytest.fixture(scope="module")
def clouds(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """State directories of two clouds that were stopped; not to be changed."""
    place = tmp_path_factory.mktemp("clouds")
    for name in CLOUDS:
        with up(place / name, "--hosts", "1", *NETWORKS) as cloud:
            assert cloud.stop() == 0
    return place


@dataclass(frozen=True)
class Damage:
    """A way to damage a state directory.

    do: applies the damage; it also gets another cloud's directory. said: words expected in the error message.
    """

    do: Callable[[Path, Path], object]
    said: tuple[str, ...]
    options: tuple[str, ...] = ()


def overwrite(name: str, data: bytes, at: int = 0) -> Callable[[Path, Path], None]:
    def do(state: Path, _other: Path) -> None:
        with open(state / name, "r+b") as file:
            file.seek(at)
            file.write(data)

    return do


def shorten(name: str, size: Callable[[int], int]) -> Callable[[Path, Path], None]:
    return lambda state, _other: os.truncate(state / name, size((state / name).stat().st_size))


def replace(name: str, text: str) -> Callable[[Path, Path], object]:
    return lambda state, _other: (state / name).write_text(text)


def remove(name: str) -> Callable[[Path, Path], object]:
    return lambda state, _other: (state / name).unlink()


def directory(name: str) -> Callable[[Path, Path], object]:
    return lambda state, _other: ((state / name).unlink(), (state / name).mkdir())


CELL = "databases/cell1.db"
DAMAGES = {
    "a page in the middle": Damage(overwrite(CELL, bytes(4096), at=4096 * 20), (CELL, "is damaged", "backup")),
    "the header": Damage(overwrite(CELL, bytes(100)), (CELL, "is no SQLite database", "backup")),
    "text in place of a database": Damage(replace(CELL, "hello\n" * 1000), (CELL, "is no SQLite database")),
    "half a database": Damage(shorten(CELL, lambda size: size // 2), (CELL, "malformed", "backup")),
    "a database without its last page": Damage(shorten(CELL, lambda size: size - 4096), (CELL, "malformed")),
    "an empty database": Damage(shorten(CELL, lambda _: 0), (CELL, "is empty", "backup")),
    "a directory in place of a database": Damage(directory(CELL), (CELL, "is a directory")),
    "a missing cell": Damage(remove(CELL), (CELL, "is missing", "backup")),
    "a missing API database": Damage(remove("databases/api.db"), ("databases/api.db", "is missing")),
    "missing guests": Damage(remove("guests.db"), ("guests.db", "is missing")),
    "damaged guests": Damage(overwrite("guests.db", b"x" * 4096), ("guests.db", "is no SQLite database")),
    "a damaged agent": Damage(overwrite("agent.db", bytes(4096), at=4096), ("agent.db", "is damaged")),
    "a database of another cloud": Damage(
        lambda state, other: shutil.copy(other / CELL, state / CELL), (CELL, "belongs to another cloud")
    ),
    "half a state.json": Damage(replace("state.json", '{"format": 1, '), ("state.json", "is damaged", "backup")),
    "nonsense in state.json": Damage(replace("state.json", '{"format": "x"}'), ("state.json", "format")),
    "odd networks in state.json": Damage(
        replace("state.json", f'{{"program": "{__version__}", "private_cidr": "x"}}'), ("state.json", "'x' does not")
    ),
    "half a secrets.json": Damage(replace("secrets.json", '{"admin'), ("secrets.json", "is damaged")),
    "a number for a password": Damage(replace("secrets.json", '{"admin_password": 5}'), ("secrets.json", "admin_pass")),
    "missing secrets": Damage(remove("secrets.json"), ("secrets.json", "is missing", "backup")),
    "a file in place of the images": Damage(
        lambda state, _: (shutil.rmtree(state / "images"), (state / "images").write_text("")),
        ("images", "not a directory"),
    ),
    "a bad option": Damage(
        replace("kilonova.conf", "[api]\nmax_limit = many\n"), ("max_limit",), ("--config-file", "kilonova.conf")
    ),
}


def contents(place: Path) -> dict[str, object]:
    """Everything below a directory, but for the lock that each start takes."""
    return {
        str(path.relative_to(place)): path.read_bytes() if path.is_file() else None
        for path in sorted(place.rglob("*"))
        if path.name != "lock"
    }


def start(state: Path, *options: str, before: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
    """`kilonova up`, called by another command where one is given."""
    port = () if "--port" in options else ("--port", "0")
    command = [*before, *KILONOVA, "up", "--state-dir", str(state), *port, *options]
    environ = {**os.environ, "PYTHONPATH": os.getcwd()}
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, cwd=state, env=environ)


def one_sentence(done: subprocess.CompletedProcess[str], *said: str) -> None:
    """It ended with exit code 1 and one sentence that has these words."""
    assert (done.returncode, done.stdout) == (1, ""), (done.stdout, done.stderr)
    assert done.stderr.startswith("kilonova: "), done.stderr
    assert done.stderr.count("\n") == 1, done.stderr
    assert [word for word in said if word.lower() not in done.stderr.lower()] == [], done.stderr


def refused(state: Path, *said: str, options: tuple[str, ...] = ()) -> None:
    """A start ends in one sentence and leaves the directory as it was."""
    was = contents(state)
    one_sentence(start(state, *options), *said)
    assert contents(state) == was


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(damage, id=name, marks=pytest.mark.full if number % 5 else ())  # each takes a start
        for number, (name, damage) in enumerate(DAMAGES.items())
    ],
)
def test_a_damaged_cloud_is_refused_in_one_sentence(tmp_path: Path, clouds: Path, damage: Damage) -> None:
    shutil.copytree(clouds / "one", tmp_path / "state")
    damage.do(tmp_path / "state", clouds / "other")
    refused(tmp_path / "state", *damage.said, options=damage.options)


WITHOUT_ROOTS_RIGHTS = ("setpriv", "--bounding-set", "-dac_override,-dac_read_search,-fowner") * (os.geteuid() == 0)
"""Root reads and writes what it likes unless it gives this up."""


@pytest.mark.full
@pytest.mark.parametrize("name", [CELL, "databases", "images", "guests.db", "state.json"])
def test_files_that_this_user_may_not_use_are_said(tmp_path: Path, clouds: Path, name: str) -> None:
    if WITHOUT_ROOTS_RIGHTS and not shutil.which("setpriv"):
        pytest.skip("root may use every file, and there is no setpriv")
    state = tmp_path / "state"
    shutil.copytree(clouds / "one", state)
    was, mode = contents(state), (state / name).stat().st_mode
    (state / name).chmod(0)
    try:
        done = start(state, before=WITHOUT_ROOTS_RIGHTS)
    finally:
        (state / name).chmod(mode)
    one_sentence(done, name, "permission denied")
    assert contents(state) == was


def test_a_disk_that_is_full_or_cannot_be_written_is_said(tmp_path: Path, clouds: Path) -> None:
    with small_disk(tmp_path / "disk") as disk:
        state = disk.path / "state"
        shutil.copytree(clouds / "one", state)
        disk.fill(100_000)
        refused(state, "is full", "make room")
        disk.free()
        subprocess.run(["mount", "-o", "remount,ro", str(disk.path)], check=True)
        refused(state, "read-only file system")


def test_a_port_that_is_taken_is_said(clouds: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        refused(clouds / "one", "is taken", "--port", options=("--port", str(taken.getsockname()[1])))


@pytest.mark.skipif(not shutil.which("prlimit"), reason="there is no prlimit")
@pytest.mark.parametrize(
    ("limit", "said"), [("--nofile=64", "ulimit -n"), ("--as=320000000", "out of memory or threads")]
)
def test_too_few_files_and_too_little_memory_are_said(tmp_path: Path, limit: str, said: str) -> None:
    """Below about 250 MB Python itself cannot handle the error, and from about 370 MB the cloud may start."""
    one_sentence(start(tmp_path, before=("prlimit", limit)), said)
