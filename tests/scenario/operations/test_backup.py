"""`kilonova backup` of a cloud under load, and `kilonova restore`, run as an operator would."""

from __future__ import annotations

import json
import shutil
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.scenario.background_load import generate_load
from tests.support.cloud_process import NETWORKS, up
from tests.support.compute_client import BASE, ComputeClient
from tests.support.resources import IMAGE, NETWORK, VOLUME
from tests.support.waiting import wait_until
from tests.upgrade.released_state import unpack

pytestmark = pytest.mark.integration


def command(*words: object) -> subprocess.CompletedProcess[str]:
    """Run `kilonova` with these arguments and wait for it to exit."""
    line = [sys.executable, "-m", "kilonova.cmd.main", *map(str, words)]
    return subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def backups(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """Two backups of a cloud under load, taken at different times. The cloud itself is deleted."""
    place = tmp_path_factory.mktemp("backup")
    made = [place / "first", place / "second"]
    with up(place / "state", "--hosts", "3", *NETWORKS, end=signal.SIGKILL) as cloud:
        admin, demo = cloud.login("admin"), cloud.login("demo")
        admin.ok("PUT", f"/os-quota-sets/{demo.project}", {"quota_set": {"instances": -1, "cores": -1, "ram": -1}})
        with generate_load(demo):
            for path in made:
                wait_until(lambda: len(demo.get("/servers")["servers"]) > 5 * (1 + made.index(path)))  # noqa: B023
                done = command("backup", path, "--state-dir", place / "state")
                assert done.returncode == 0, done.stderr
                assert done.stdout.startswith("Copied the cloud in")
    shutil.rmtree(place / "state")
    return made


def settled(demo: ComputeClient) -> list[str]:
    """Wait until no server has a task in progress, and return the server IDs."""

    def found() -> list[str] | None:
        servers = demo.get("/servers/detail")["servers"]
        busy = [row for row in servers if row["status"] == "BUILD" or row["OS-EXT-STS:task_state"]]
        assert not [row for row in servers if row["status"] == "ERROR"]
        return None if busy else [row["id"] for row in servers]

    servers: list[str] = wait_until(found)
    return servers


@pytest.mark.full
@pytest.mark.parametrize("which", [0, 1])
def test_a_backup_of_a_busy_cloud_is_a_cloud_without_contradictions(
    backups: list[Path], which: int, tmp_path: Path
) -> None:
    done = command("restore", backups[which], "--state-dir", tmp_path / "state")
    assert done.returncode == 0, done.stderr
    with up(tmp_path / "state") as cloud:
        admin, demo = cloud.login("admin"), cloud.login("demo")
        servers = settled(demo)
        assert servers
        ports = admin.get("/ports", service=NETWORK)["ports"]
        owners = {port["device_id"] for port in ports if port["device_owner"].startswith("compute:")}
        assert owners == set(servers)
        held = {
            consumer
            for provider in admin.get("/resource_providers", service="/placement")["resource_providers"]
            for consumer in admin.get(f"/resource_providers/{provider['uuid']}/allocations", service="/placement")[
                "allocations"
            ]
        }
        assert held == set(servers)
        with closing(sqlite3.connect(tmp_path / "state/guests.db")) as guests:
            assert {row[0] for row in guests.execute("SELECT server FROM guests")} == set(servers)
        for image in demo.get("/images?status=active&limit=1000", service=IMAGE)["images"]:
            sent = {"X-Auth-Token": demo.token}
            status, _, data = demo.transport.send("GET", f"{BASE}{IMAGE}/images/{image['id']}/file", sent, None)
            assert (status, len(data)) == (200, image["size"])
        assert demo.get("/volumes", service=VOLUME)["volumes"] == []


def test_a_backup_holds_the_cloud_and_nothing_that_others_may_read(backups: list[Path]) -> None:
    names = {path.name for path in backups[0].iterdir()}
    documents = ("backup.json", "secrets.json", "starts.json", "state.json")
    assert names == {"agent.db", "databases", "guests.db", "images", *documents}
    assert all(path.stat().st_mode & 0o077 == 0 for path in [backups[0], *backups[0].rglob("*")])


@pytest.fixture
def stopped(tmp_path: Path) -> Path:
    """The state directory of a cloud that does not run."""
    unpack("66f92a6", tmp_path)
    return tmp_path / "state"


def refused(*words: object) -> str:
    """Run a command that must fail with a one-line error, and return that line."""
    done = command(*words)
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1), done
    return done.stderr


def test_restore_refuses_a_running_cloud_and_a_directory_that_is_not_empty(backups: list[Path], tmp_path: Path) -> None:
    with up(tmp_path / "state", "--hosts", "3", *NETWORKS):
        assert "is in use by process" in refused("restore", backups[0], "--state-dir", tmp_path / "state")
    assert "is not empty" in refused("restore", backups[0], "--state-dir", tmp_path / "state")


def test_a_damaged_backup_is_refused_and_leaves_nothing(stopped: Path, tmp_path: Path) -> None:
    restore = ("restore", tmp_path / "copy", "--state-dir", tmp_path / "n")
    assert command("backup", tmp_path / "copy", "--state-dir", stopped).returncode == 0
    with (tmp_path / "copy/databases/cell1.db").open("r+b") as file:
        file.seek(5000)
        file.write(b"damaged")
    assert "databases/cell1.db does not match its checksum" in refused(
        "restore", tmp_path / "copy", "--state-dir", tmp_path / "n"
    )
    assert [path.name for path in (tmp_path / "n").iterdir()] == ["lock"]
    (tmp_path / "copy/databases/cell1.db").unlink()
    assert "databases/cell1.db is missing" in refused(*restore)
    (tmp_path / "copy/backup.json").write_text("[]")
    assert "is not a backup" in refused(*restore)


def test_a_manifest_cannot_name_files_elsewhere(stopped: Path, tmp_path: Path) -> None:
    assert command("backup", tmp_path / "copy", "--state-dir", stopped).returncode == 0
    document = json.loads((tmp_path / "copy/backup.json").read_text())
    document["files"]["../../stolen"] = document["files"]["state.json"]
    (tmp_path / "copy/backup.json").write_text(json.dumps(document))
    assert "points outside the directory" in refused("restore", tmp_path / "copy", "--state-dir", tmp_path / "new")


def test_what_cannot_be_backed_up_is_said_in_one_sentence(stopped: Path, tmp_path: Path) -> None:
    assert "There is no cloud in" in refused("backup", tmp_path / "copy", "--state-dir", tmp_path / "nowhere")
    assert "is not an empty directory" in refused("backup", stopped, "--state-dir", stopped)
    (stopped / "databases/placement.db").unlink()
    assert "on a server (placement" in refused("backup", tmp_path / "copy", "--state-dir", stopped)
    assert not (tmp_path / "copy").exists()


def test_a_writer_that_never_ends_makes_the_backup_give_up(stopped: Path, tmp_path: Path) -> None:
    from kilonova.sql.sqlite_backup import DatabasesBusy, copy_together

    with closing(sqlite3.connect(stopped / "databases/api.db", isolation_level=None)) as writer:
        writer.execute("BEGIN IMMEDIATE")
        files = {stopped / "databases/api.db": tmp_path / "copy.db"}
        with pytest.raises(DatabasesBusy, match="never free"):
            copy_together(files, lambda: None, timeout=0.2)
