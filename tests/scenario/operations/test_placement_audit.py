"""`kilonova placement` finds and repairs allocations that were changed directly in Placement."""

from __future__ import annotations

import json
import os
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.cmd import nova_manage
from kilonova.cmd.main import main
from kilonova.core import ids
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.resources import PLACEMENT, boot, delete

pytestmark = pytest.mark.slow(sample=4)
QUICK = ("--age", "0", "--pause", "0.05")


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RunningCloud]:
    """A cloud that listens, with its clouds.yaml."""
    for name in [name for name in os.environ if name.startswith("OS_") or "proxy" in name.lower()]:
        monkeypatch.delenv(name)
    with start_cloud(tmp_path / "state", listen=True) as made:
        yield made


class Command:
    """`kilonova placement` on the cloud's state directory."""

    def __init__(self, here: RunningCloud, capsys: pytest.CaptureFixture[str]) -> None:
        self._here, self._capsys = here, capsys
        self.err = ""

    def __call__(self, action: str, *words: str, code: int) -> Any:
        """The rows of its table; it must end with the exit code."""
        self._capsys.readouterr()
        ended = main(["placement", action, "--state-dir", str(self._here.directory), "-f", "json", *words])
        out, self.err = self._capsys.readouterr()
        assert ended == code, out + self.err
        return json.loads(out)


@pytest.fixture
def command(here: RunningCloud, capsys: pytest.CaptureFixture[str]) -> Command:
    return Command(here, capsys)


def put(here: RunningCloud, consumer: str, allocations: dict[str, Any], generation: int | None) -> None:
    """Write a consumer's allocations directly to Placement, bypassing the compute service."""
    body = {
        "allocations": allocations,
        "consumer_generation": generation,
        "consumer_type": "INSTANCE",
        "project_id": here.demo.project,
        "user_id": here.demo.user,
    }
    here.admin.ok(
        "PUT", f"/allocations/{consumer}", body, service=PLACEMENT, status=204, OpenStack_API_Version="placement 1.38"
    )


@pytest.mark.also_with_threads
def test_allocations_taken_away_and_orphans_are_found_and_healed(here: RunningCloud, command: Command) -> None:
    demo = here.demo.at("2.96")
    bare, well = boot(demo, name="bare"), boot(demo, name="well")
    assert command("audit", *QUICK, code=0) == []
    assert "Consumers were compared with 2 servers." in command.err
    held = here.allocations(bare["id"])
    put(here, bare["id"], {}, 1)
    orphan, (host, *_) = ids.new_uuid(), held
    put(here, orphan, {host: {"resources": {"VCPU": 1}}}, None)
    drift = "UPDATE inventories SET used = used + 7 WHERE class_id = (SELECT id FROM resource_classes WHERE name = ?)"
    with sqlite3.connect(here.directory / "databases/placement.db") as connection:
        connection.execute(drift, ("MEMORY_MB",))
    rows = command("audit", *QUICK, code=1)
    assert {row["check"] for row in rows} == {"used", "orphan", "missing"}
    assert {row["subject"] for row in rows if row["check"] != "used"} == {
        f"consumer {orphan}",
        f"server {bare['id']}",
    }
    assert command("audit", code=1) == [row for row in rows if row["check"] == "used"]  # the others are too young
    would = command("heal", "--dry-run", *QUICK, code=1)
    assert {row["done"] for row in would} == {"would be repaired"}
    assert here.allocations(orphan)
    healed = command("heal", *QUICK, code=0)
    assert {row["done"] for row in healed} == {"repaired"}
    assert here.allocations(orphan) == {}
    resources = {uuid: row["resources"] for uuid, row in held.items()}
    assert {uuid: row["resources"] for uuid, row in here.allocations(bare["id"]).items()} == resources
    assert command("audit", *QUICK, code=0) == []
    delete(demo, bare["id"], well["id"])
    assert here.used() == {}  # the service has seen what the command wrote
    assert command("audit", "--fix", *QUICK, code=0) == []


def test_nova_manage_heals_and_audits_with_novas_exit_codes(
    here: RunningCloud, capsys: pytest.CaptureFixture[str]
) -> None:
    def manage(*words: str) -> int:
        where = ("--state-dir", str(here.directory), *QUICK)
        return nova_manage.run(["placement", *words, *where])

    bare = boot(here.demo.at("2.96"), name="bare")
    held, orphan = here.allocations(bare["id"]), ids.new_uuid()
    assert (manage("audit"), manage("heal_allocations")) == (0, 4)
    put(here, bare["id"], {}, 1)
    put(here, orphan, {next(iter(held)): {"resources": {"VCPU": 1}}}, None)
    assert manage("audit", "--verbose") == 3
    assert manage("heal_allocations", "--instance", ids.new_uuid()) == 4
    assert manage("heal_allocations", "--dry-run") == 0
    assert here.allocations(bare["id"]) == {}
    assert manage("heal_allocations", "--max-count", "1", "--verbose") == 0
    assert here.allocations(bare["id"])
    assert here.allocations(orphan), "it is not what was asked for"
    assert manage("audit", "--delete") == 4
    assert here.allocations(orphan) == {}
    assert manage("audit") == 0
    capsys.readouterr()


def test_nova_manage_puts_hosts_back_where_their_aggregates_are(
    here: RunningCloud, capsys: pytest.CaptureFixture[str]
) -> None:
    def sync(*words: str) -> tuple[int, str]:
        capsys.readouterr()
        code = nova_manage.run(["placement", "sync_aggregates", "--state-dir", str(here.directory), *words])
        return code, capsys.readouterr().out

    made = here.admin.at("2.96").ok("POST", "/os-aggregates", {"aggregate": {"name": "a"}}, status=200)["aggregate"]
    body = {"add_host": {"host": "sim-0001"}}
    here.admin.ok("POST", f"/os-aggregates/{made['id']}/action", body, status=200)
    (node,) = here.admin.at("2.96").get("/os-hypervisors?hypervisor_hostname_pattern=sim-0001")["hypervisors"]
    path, version = f"/resource_providers/{node['id']}/aggregates", {"OpenStack_API_Version": "placement 1.19"}
    known = here.admin.ok("GET", path, service=PLACEMENT, status=200, **version)
    assert known["aggregates"] == [made["uuid"]]
    assert sync() == (0, "")
    none = {"aggregates": [], "resource_provider_generation": known["resource_provider_generation"]}
    here.admin.ok("PUT", path, none, service=PLACEMENT, status=200, **version)
    assert sync("--dry-run") == (0, "Would put sim-0001 in aggregate a.\n")
    assert sync("--verbose") == (0, "Put sim-0001 in aggregate a.\n")
    assert here.admin.ok("GET", path, service=PLACEMENT, status=200, **version)["aggregates"] == [made["uuid"]]


def test_a_user_who_may_not_list_all_servers_gets_an_error_and_changes_nothing(
    here: RunningCloud, command: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert command("audit", "--os-cloud", "kilonova", code=2) == []
    assert "does not allow this" in command.err
    clouds = here.directory / "clouds.yaml"
    clouds.write_text(clouds.read_text().replace("password: opensesame", "password: wrong"))
    command("audit", code=2)
    assert "identity service does not answer" in command.err
