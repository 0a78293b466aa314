"""A command that cannot proceed gives the reason in one sentence and creates nothing."""

from __future__ import annotations

import fcntl
import gc
import json
import os
import resource
import signal
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kilonova.cmd.cloud import down
from kilonova.cmd.main import main
from kilonova.sql.local_store import LocalStore


@pytest.fixture(autouse=True)
def process() -> Iterator[None]:
    """Commands change settings of their process, which here is that of all tests."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    umask = os.umask(0o077)
    yield
    os.umask(umask)
    gc.enable()
    for number, handler in handlers.items():
        signal.signal(number, handler)


def put(path: Path, **files: object) -> Path:
    """A directory with these JSON files."""
    path.mkdir(parents=True, exist_ok=True)
    for name, document in files.items():
        (path / f"{name}.json").write_text(document if isinstance(document, str) else json.dumps(document))
    return path


def cloud(path: Path) -> Path:
    """The state directory of a cloud that was started once, without its databases."""
    return put(path, state={"format": 1, "program": "0.1.0", "hosts": 1, "private_cidr": "10.1.0.0/24"})


def backup(path: Path, **changes: object) -> Path:
    """A backup of nothing but the file that marks a cloud."""
    (put(path) / "state.json").write_text("{}")
    files = {"state.json": {"size": 2, "sha256": "44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"}}
    return put(
        path, backup={"format": 1, "program": "0.1.0", "made_at": "2026-01-01T00:00:00Z", "files": files} | changes
    )


def read_only(path: Path) -> Path:
    """A place below a file, where nobody can write, not even the superuser."""
    path.write_text("")
    return path / "below"


REFUSED: tuple[tuple[str, Callable[[Path], object], str], ...] = (
    ("up --port 0 --config-file {0}/none.conf", put, "none.conf cannot be read: no such file or directory."),
    ("up --port 0 --host 192.0.2.1 --state-dir {0}", put, "cannot listen on port 0 of 192.0.2.1: cannot assign"),
    (
        "up --port 0 --state-dir {0} --private-cidr 10.1.0.0/16 --public-cidr 10.1.2.0/24", put,
        "--private-cidr 10.1.0.0/16 and --public-cidr 10.1.2.0/24 overlap.",
    ),
    ("up --port 0 --state-dir {0} --private-cidr 10.2.0.0/24", cloud, "was created with --private-cidr 10.1.0.0/24"),
    ("up --port 0 --state-dir {0}", lambda path: put(path, state={"format": 9, "program": "9"}), "Kilonova 9, which"),
    ("up --port 0 --state-dir {0}", lambda path: put(path, other={}), "has files in it but no Kilonova state"),
    ("up --port 0 --state-dir {0}", lambda path: put(path, state="{"), "state.json is damaged ("),
    ("up --port 0 --state-dir {0}", lambda path: put(path, state="[" * 100_000), "state.json is damaged ("),
    ("restore {0} --state-dir {0}/new", lambda path: backup(path, format=1e999), "has no readable backup.json."),
    ("restore {0} --state-dir {0}/new", lambda path: put(path, backup="[" * 100_000), "has no readable backup.json."),
    ("up --port 0 --state-dir {0}/below", read_only, "cannot be used: not a directory"),
    ("backup --state-dir {0} {0}/new", put, "There is no cloud in "),
    ("backup --state-dir {0} {0}/new", cloud, "are not files): back those up with the server's own tools"),
    ("backup --state-dir {0} {0} --files-only", cloud, "exists and is not an empty directory"),
    ("backup --state-dir {0} {0}/state.json/new --files-only", cloud, "not a directory. Nothing was kept there."),
    ("restore {0} --state-dir {0}/new", put, "is not a backup: it has no readable backup.json."),
    ("restore {0} --state-dir {0}/new", lambda path: backup(path, format=9), "newer than this one: use that version."),
    ("restore {0} --state-dir {0}/new", lambda path: backup(path, files={}), "state.json is missing."),
    ("restore {0} --state-dir {0}", backup, "is not empty: choose a new directory"),
    ("guest --state-dir {0} 7 crash", put, "There is no simulated guest of server 7 in "),
)  # fmt: skip
"""command, what makes the directory {0}, and a part of the sentence"""


def refusal(capsys: pytest.CaptureFixture[str], command: str) -> str:
    """Run a command that must fail, and return its error message."""
    assert main(command.split()) == 1
    said = capsys.readouterr()
    assert (said.out, said.err.count("\n")) == ("", 1)
    assert said.err.startswith("kilonova: ")
    return said.err


@pytest.mark.integration
@pytest.mark.parametrize(("command", "make", "part"), REFUSED, ids=[part for _, _, part in REFUSED])
def test_a_command_is_refused(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, command: str, make: Callable[[Path], object], part: str
) -> None:
    make(tmp_path / "d")
    before = set(tmp_path.rglob("*"))
    assert part in refusal(capsys, command.format(tmp_path / "d"))
    made = {path.name for path in tmp_path.rglob("*") if path not in before}
    assert made <= {"lock", "state.json"}  # by which a later start knows the directory


@pytest.mark.integration
def test_a_port_that_is_taken_is_named(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        said = refusal(capsys, f"up --port {port} --state-dir {tmp_path}")
    assert said.startswith(f"kilonova: Port {port} of 127.0.0.1 is taken")


def test_a_cloud_may_open_as_many_files_as_it_needs(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _kind: (64, 64))
    assert "the limit is 64: raise it" in refusal(capsys, "up")


@pytest.mark.integration
def test_a_cloud_that_cannot_be_built_says_what_is_missing(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "kilonova.conf").write_text("[DEFAULT]\nreport_interval = often\n")
    command = f"up --port 0 --state-dir {tmp_path}/state"
    assert "report_interval" in refusal(capsys, f"{command} --config-file {tmp_path}/kilonova.conf")

    def lacking(_settings: object) -> None:
        raise MemoryError

    monkeypatch.setattr("kilonova.all_in_one.up_process.all_in_one", lacking)
    assert "cannot start: the system is out of memory" in refusal(capsys, command)


@pytest.mark.integration
def test_a_cloud_that_does_not_stop_keeps_its_directory(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud(tmp_path)
    with (tmp_path / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "is starting and cannot be stopped yet" in refusal(capsys, f"down --state-dir {tmp_path} --timeout 0")
        monkeypatch.setattr(down, "stop", lambda _path, _pid, timeout: False)
        put(tmp_path, process={"pid": 1, "url": "http://127.0.0.1:1"})
        assert "Process 1 has not stopped in 0 seconds" in refusal(capsys, f"down --state-dir {tmp_path} --timeout 0")
        assert "is in use by process 1 at http://127.0.0.1:1" in refusal(capsys, f"up --port 0 --state-dir {tmp_path}")


def test_a_backup_that_cannot_be_written_is_not_restored_in_part(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(_path: Path, _also: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("kilonova.cmd.cloud.restore.hash_file", full)
    said = refusal(capsys, f"restore {backup(tmp_path / 'backup')} --state-dir {tmp_path}/new")
    assert said.endswith("no space left on device. Nothing was kept there.\n")
    assert [path.name for path in (tmp_path / "new").iterdir()] == ["lock"]


@pytest.mark.parametrize(
    ("options", "part"),
    [
        ("--set colour=red", "--set colour=red cannot be used: expected OPTION=VALUE with a scheduler option"),
        ("--ratio gpu=2", "--ratio gpu=2 cannot be used"),
    ],
)
def test_a_replay_changes_what_the_scheduler_has(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, options: str, part: str
) -> None:
    empty = {"format": 1, "at": "2026-01-01T00:00:00", "requests": [], "hosts": [], "aggregates": [], "traits": {}}
    put(tmp_path, recording=empty)
    assert part in refusal(capsys, f"replay {tmp_path}/recording.json {options}")


def test_a_file_of_ones_own_must_be_a_database(tmp_path: Path) -> None:
    (tmp_path / "guests.db").write_text("no database, whatever its name says")
    with pytest.raises(Exception, match=r"guests.db cannot be used: file is not a database"):
        LocalStore(tmp_path / "guests.db", "CREATE TABLE t (a)")
