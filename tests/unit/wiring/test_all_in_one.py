"""An all-in-one cloud uses the configured databases, and reports start-up errors in one sentence."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from kilonova.all_in_one.databases import DirectoryUnusable, DiskFull
from kilonova.all_in_one.up_process import all_in_one
from kilonova.conf.load import ConfigError, load
from kilonova.http.noauth import NoAuthAddressInvalid
from kilonova.sql.connectivity import DatabaseUnreachable
from kilonova.wiring.placement import create_placement_service
from tests.support.cloud import settings

pytestmark = pytest.mark.slow(sample=3)


def test_a_database_that_is_named_is_there_and_the_others_are_files(tmp_path: Path) -> None:
    groups = {"database": "cell", "placement_database": "p", "embedded": "{service}"}
    config = "\n".join(
        f"[{group}]\nconnection = sqlite:///{tmp_path}/elsewhere-{name}.db" for group, name in groups.items()
    )
    all_in_one(settings(tmp_path / "state", config=config)).stop()
    assert {path.name for path in (tmp_path / "state" / "databases").glob("*.db")} == {"api.db"}
    assert {path.name.removeprefix("elsewhere-") for path in tmp_path.glob("*.db")} == {
        "cell.db",
        "cell_cell0.db",
        "p.db",
        "identity.db",
        "images.db",
        "network.db",
        "volumes.db",
    }


@pytest.mark.integration
@pytest.mark.parametrize("group", ["api_database", "database", "placement_database", "embedded"])
def test_a_database_that_does_not_answer_is_one_sentence_without_its_password(tmp_path: Path, group: str) -> None:
    config = f"[{group}]\nconnection = postgresql://u:secret@127.0.0.1:1/d\n"
    with pytest.raises(DatabaseUnreachable, match=r"127.0.0.1:1/d(_cell0)? does not answer: .*refused") as refused:
        all_in_one(settings(tmp_path / "state", config=config))
    assert "secret" not in refused.value.text


def test_a_placement_that_believes_its_clients_is_neither_part_of_a_cloud_nor_seen_from_outside(tmp_path: Path) -> None:
    config = "[api]\nauth_strategy = noauth2\n"
    with pytest.raises(ConfigError, match="a Placement of its own"):
        all_in_one(settings(tmp_path / "state", config=config))
    (tmp_path / "kilonova.conf").write_text(f"{config}[placement_database]\nconnection = sqlite:///{tmp_path}/p.db\n")
    conf = load([tmp_path / "kilonova.conf"], application="placement", warn=False)
    for address in ("0.0.0.0", "::", "192.0.2.1", "host.example.com"):
        with pytest.raises(NoAuthAddressInvalid, match="loopback"):
            create_placement_service(conf, address, 0)
    create_placement_service(conf, "127.0.0.1", 0).stop()


def test_a_directory_that_cannot_be_used_is_one_sentence(tmp_path: Path) -> None:
    wanted = settings(tmp_path / "state")
    (tmp_path / "state/databases").write_text("")
    with pytest.raises(DirectoryUnusable, match="state/databases cannot be used: not a directory"):
        all_in_one(wanted)


def test_a_full_disk_is_noticed_before_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=3 * 1024**2))
    with pytest.raises(DiskFull, match=r"is full \(3 MB are free\): make room for the 8 MB that a start needs"):
        all_in_one(settings(tmp_path / "state"))
