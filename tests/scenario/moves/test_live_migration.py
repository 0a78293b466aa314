"""Live migrations and drains as administrators ask for them, over HTTP and on the command line."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.scenario import pinned_servers, scheduler_commands, sent_notifications
from tests.scenario.move_helpers import boot_on
from tests.scenario.scheduler_commands import Command
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture, start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import act, delete, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=5)
ONE, TWO, HOST = "sim-0001", "sim-0002", "OS-EXT-SRV-ATTR:host"
AUTO = {"host": None, "block_migration": "auto"}
command = scheduler_commands.command


def in_progress(admin: ComputeClient, server: str, status: str) -> dict[str, Any]:
    path = f"/servers/{server}/migrations"
    return wait_until(lambda: [row for row in admin.get(path)["migrations"] if row["status"] == status])[0]


@pytest.mark.also_with_threads
def test_migrations_are_queued_watched_aborted_and_forced_to_complete(tmp_path: Path) -> None:
    config = f"{sent_notifications.CONFIG}[simulated]\nmigration_speed = 100000\ndirty_rate = 100000\n"
    with start_cloud(tmp_path / "state", config=config) as here:
        admin, first, second = here.admin.at("2.65"), boot_on(here, ONE), boot_on(here, ONE)
        act(admin, first, "os-migrateLive", AUTO)
        running = in_progress(admin, first, "running")
        assert (running["dest_compute"], running["memory_remaining_bytes"] > 0) == (TWO, True)
        assert admin.get(f"/servers/{first}")["server"]["status"] == "MIGRATING"
        act(admin, second, "os-migrateLive", AUTO)
        queued = f"/servers/{second}/migrations/{in_progress(admin, second, 'queued')['id']}"
        assert "is queued" in admin.at("2.64").refused(400, "DELETE", queued)
        admin.refused(400, "POST", f"{queued}/action", {"force_complete": None})
        admin.refused(404, "DELETE", f"/servers/{second}/migrations/{running['id']}")
        admin.ok("DELETE", queued, status=202)
        assert wait_for_status(admin, second, "ACTIVE")[HOST] == ONE
        admin.refused(409, "DELETE", queued)
        admin.ok("POST", f"/servers/{first}/migrations/{running['id']}/action", {"force_complete": None}, status=202)
        assert wait_for_status(admin, first, "ACTIVE")[HOST] == TWO
        assert [row["status"] for row in admin.get("/os-migrations")["migrations"]] == ["cancelled", "completed"]
        history = admin.get(f"/servers/{second}/os-instance-actions")["instanceActions"]
        assert [row["action"] for row in history] == ["live_migration_cancel", "live-migration", "create"]
    sent = {row["event_type"] for row in sent_notifications.sent(here)}
    names = ("pre", "post", "post_dest", "abort", "force_complete", "rollback", "rollback_dest")
    assert sent >= {f"instance.live_migration_{name}.{phase}" for name in names for phase in ("start", "end")}


cloud = cloud_fixture(
    each_database=True, config=pinned_servers.CONFIG.replace('"20b5"', '"20b5", "live_migratable": "yes"')
)


@pytest.fixture
def here(cloud: RunningCloud) -> Iterator[RunningCloud]:
    yield cloud
    delete(cloud.admin, *(row["id"] for row in cloud.admin.get("/servers")["servers"]))
    assert cloud.left() == NO_LEFTOVERS


def test_checks_fail_within_the_request_until_version_2_33(here: RunningCloud) -> None:
    server = boot_on(here, ONE)
    path, shared = f"/servers/{server}/action", {"host": None, "block_migration": "false"}
    for version, body, words in (
        ("2.1", shared | {"disk_over_commit": False}, "need block migration"),
        ("2.24", AUTO | {"disk_over_commit": False}, "block_migration"),
        ("2.33", AUTO | {"host": ONE}, "No valid host"),
        ("2.67", AUTO | {"force": True}, "force needs a host"),
        ("2.68", AUTO | {"host": TWO, "force": True}, "force"),
        ("2.68", AUTO | {"host": "nowhere"}, "could not be found"),
    ):
        assert words in here.admin.at(version).refused(400, "POST", path, {"os-migrateLive": body})
    act(here.admin.at("2.34"), server, "os-migrateLive", shared)
    assert wait_for_status(here.admin, server, "ACTIVE")[HOST] == ONE


def test_cpus_and_devices_are_claimed_anew_on_the_destination(here: RunningCloud) -> None:
    admin, free = here.admin.at("2.78"), pinned_servers.get_free_hardware(here, ONE)
    flavor = pinned_servers.flavor(here, "pinned", 2, hw_cpu_policy="dedicated", pci_alias="gpu:1")
    servers = [boot_on(here, host, flavorRef=flavor) for host in (ONE, TWO)]
    act(admin, servers[0], "os-migrateLive", AUTO)
    assert wait_for_status(admin, servers[0], "ACTIVE")[HOST] == TWO
    pinnings = [admin.get(f"/servers/{server}/topology")["nodes"][0]["cpu_pinning"] for server in servers]
    assert len({cpu for pinning in pinnings for cpu in pinning.values()}) == 4
    assert pinned_servers.get_free_hardware(here, ONE) == free
    assert not pinned_servers.get_free_hardware(here, TWO)[1].get("20b5")


def test_plans_count_the_cpus_and_devices_of_their_earlier_moves(here: RunningCloud, command: Command) -> None:
    flavor = pinned_servers.flavor(here, "planned", 2, hw_cpu_policy="dedicated", pci_alias="gpu:1")
    for host in (ONE, ONE, TWO):  # each host has two devices
        boot_on(here, host, flavorRef=flavor)
    plan = json.loads(command("host", "drain", ONE, "--plan", "-f", "json")[1])
    assert [(row["destination"], "devices of gpu" in (row["reason"] or "")) for row in plan] == [
        (TWO, False),
        (None, True),
    ]
    plan = json.loads(command("rebalance", "--pack", "--plan", "-f", "json")[1])["servers"]
    assert [(row["status"], "devices of gpu" in row["reason"]) for row in plan] == [("stays", True)] * 2


def test_a_host_is_drained_and_restored(here: RunningCloud, command: Command) -> None:
    admin, servers = here.admin, {status: boot_on(here, ONE) for status in ("ACTIVE", "PAUSED", "SHUTOFF", "SUSPENDED")}
    for status, action in (("PAUSED", "pause"), ("SHUTOFF", "os-stop"), ("SUSPENDED", "suspend")):
        act(admin, servers[status], action)

    def hosts() -> list[str]:
        return [wait_for_status(admin, server, status)[HOST] for status, server in servers.items()]

    assert hosts() == [ONE] * 4
    assert command("host", "restore", ONE) == (1, f"kilonova: Host {ONE} has not been drained.\n")
    code, text = command("host", "drain", ONE, "--plan", "-f", "json")
    assert (code, [row["way"] for row in json.loads(text)]) == (1, ["live", "live", "cold", None])
    code, text = command("host", "drain", ONE)
    assert (code, "resume it first" in text, hosts()) == (1, True, [TWO, TWO, TWO, ONE])
    assert admin.get(f"/os-services?host={ONE}")["services"][0]["disabled_reason"] == "drained"
    code, text = command("host", "restore", ONE)
    assert (code, hosts()) == (0, [ONE] * 4), text
