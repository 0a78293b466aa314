"""Resize and cold migration, with their confirmation and revert, as users see them."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.databases import CloudDatabases
from tests.scenario.move_helpers import (
    act_and_wait,
    boot_with_volume,
    force_down,
    host_of,
    last_events,
    last_migration,
    refusal,
)
from tests.scenario.pinned_servers import CONFIG, flavor, get_free_hardware
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture, start_cloud
from tests.support.resources import boot, delete, image, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=5)
TINY, SMALL, XLARGE = ({"flavorRef": number} for number in "125")


here = cloud_fixture(scope="function", hosts=3)


def ram_used(here: RunningCloud) -> int:
    return int(here.demo.get("/limits")["limits"]["absolute"]["totalRAMUsed"])


@pytest.mark.integration
def test_a_resize_is_reverted_and_another_one_confirmed(tmp_path: Path, cloud_databases: CloudDatabases) -> None:
    with start_cloud(tmp_path / "state", cloud_databases) as here:
        server, _ = boot_with_volume(here.demo)
        source, before, used = host_of(here, server), ram_used(here), here.used()
        assert act_and_wait(here.demo, server, "resize", SMALL, "VERIFY_RESIZE")["flavor"]["id"] == "2"
        migration = last_migration(here, server)
        assert (migration["migration_type"], migration["status"]) == ("resize", "finished")
        assert migration["source_compute"] == source != host_of(here, server) == migration["dest_compute"]
        assert list(here.allocations(migration["uuid"])) == [here.provider(source)]
        assert ram_used(here) == 2048
        assert [name for name, _ in last_events(here, server)] == [
            "conductor_migrate_server",
            "cold_migrate",
            "compute_prep_resize",
            "compute_resize_instance",
            "compute_finish_resize",
        ]

        assert act_and_wait(here.demo, server, "revertResize", None, "ACTIVE")["flavor"]["id"] == "42"
        assert (host_of(here, server), ram_used(here), here.used()) == (source, before, used)
        assert last_migration(here, server)["status"] == "reverted"

        act_and_wait(here.demo, server, "os-stop", None, "SHUTOFF")
        assert act_and_wait(here.demo, server, "resize", TINY, "VERIFY_RESIZE")["OS-EXT-STS:power_state"] == 4
        with ThreadPoolExecutor(4) as pool:
            ask: Any = lambda name: here.demo.status("POST", f"/servers/{server}/action", {name: None})  # noqa: E731
            answers = list(pool.map(ask, ["confirmResize", "revertResize"] * 2))
        assert answers.count(409) == 3, "of decisions at the same time, one wins"
        assert wait_for_status(here.demo, server, "SHUTOFF")["flavor"]["id"] == ("1" if 204 in answers else "42")
        assert here.used()["MEMORY_MB"] == ram_used(here)

        act_and_wait(here.demo, server, "resize", SMALL, "VERIFY_RESIZE")
        delete(here.demo, server)
        wait_until(lambda: here.left() == NO_LEFTOVERS)


@pytest.mark.also_with_threads
def test_a_cold_migration_goes_to_the_named_host_from_2_56_on(here: RunningCloud) -> None:
    server = boot(here.admin.at("2.74"), host="sim-0001", networks="none")["id"]
    newer = here.admin.at("2.56")
    assert "can't be the same one" in refusal(newer, 400, server, "migrate", {"host": "sim-0001"})
    assert "nowhere could not be found" in refusal(newer, 400, server, "migrate", {"host": "nowhere"})
    act_and_wait(newer, server, "migrate", {"host": "sim-0003"}, "VERIFY_RESIZE")
    assert (host_of(here, server), last_migration(here, server)["migration_type"]) == ("sim-0003", "migration")
    force_down(here, "sim-0001")
    assert "comes from is down" in refusal(newer, 409, server, "confirmResize")
    force_down(here, "sim-0001", False)
    act_and_wait(newer, server, "confirmResize", None, "ACTIVE")
    act_and_wait(here.admin.at("2.55"), server, "migrate", {"host": "nowhere"}, "VERIFY_RESIZE")


def test_an_ephemeral_disk_cannot_become_smaller(here):
    for size in (1, 2):
        sizes = {"ram": 512, "vcpus": 1, "disk": 1, "OS-FLV-EXT-DATA:ephemeral": size}
        here.admin.ok("POST", "/flavors", {"flavor": {"name": f"e{size}", "id": f"e{size}", **sizes}})
    server = boot(here.demo, flavorRef="e1")["id"]
    assert "the ephemeral disk has 1 GiB, and flavor m1.small allows 0" in refusal(
        here.demo, 400, server, "resize", SMALL
    )
    assert act_and_wait(here.demo, server, "resize", {"flavorRef": "e2"}, "VERIFY_RESIZE")["flavor"]["id"] == "e2"


def test_a_resize_that_is_refused_changes_nothing(here: RunningCloud) -> None:
    server = boot(here.demo, **SMALL)["id"]
    source = host_of(here, server)
    here.admin.ok("POST", "/flavors", {"flavor": {"name": "0", "id": "0", "ram": 512, "vcpus": 1, "disk": 0}})
    here.admin.ok("PUT", f"/os-quota-sets/{here.demo.project}", {"quota_set": {"cores": 7, "instances": 1}})
    assert "has this flavor already" in refusal(here.demo, 400, server, "resize", SMALL)
    assert "could not be found" in refusal(here.demo, 400, server, "resize", {"flavorRef": "none"})
    assert "zero disk" in refusal(here.demo, 400, server, "resize", {"flavorRef": "0"})
    assert "Requested 7, but already used 1 of 7 cores" in refusal(here.demo, 403, server, "resize", XLARGE)
    assert "Unable to resize disk down: the root disk has 20 GiB" in refusal(here.demo, 400, server, "resize", TINY)
    assert here.admin.get("/os-migrations")["migrations"] == []

    for host in {"sim-0001", "sim-0002", "sim-0003"} - {source}:
        force_down(here, host)
    assert act_and_wait(here.demo, server, "resize", {"flavorRef": "3"}, "ACTIVE")["flavor"]["id"] == "2"
    assert (last_migration(here, server)["status"], host_of(here, server), ram_used(here)) == ("error", source, 2048)


def test_a_server_on_a_volume_takes_a_flavor_with_a_smaller_disk_and_with_swap(here: RunningCloud) -> None:
    root = {"uuid": image(here.demo), "source_type": "image", "destination_type": "volume", "volume_size": 1}
    server = boot(here.demo, block_device_mapping_v2=[root | {"boot_index": 0}], **SMALL)["id"]
    here.admin.ok(
        "POST", "/flavors", {"flavor": {"name": "s", "id": "s", "ram": 512, "vcpus": 1, "disk": 0, "swap": 9}}
    )

    def disks() -> int:
        return int(here.admin.at("2.48").get(f"/servers/{server}/diagnostics")["num_disks"])

    act_and_wait(here.demo, server, "resize", {"flavorRef": "s"}, "VERIFY_RESIZE")
    assert (bool(host_of(here, server)), disks()) == (True, 2)
    act_and_wait(here.demo, server, "revertResize", None, "ACTIVE")
    assert disks() == 1


@pytest.mark.parametrize("hosts", [1, 2])
def test_cpus_pages_and_devices_are_claimed_anew_and_kept_for_the_way_back(tmp_path: Path, hosts: int) -> None:
    config = f"{CONFIG}[DEFAULT]\nallow_resize_to_same_host = {hosts == 1}\n"
    with start_cloud(tmp_path / "state", hosts=hosts, config=config) as here:
        specs = {"hw_cpu_policy": "dedicated", "hw_mem_page_size": "2048", "pci_alias": "gpu:1"}
        two, four = (flavor(here, f"pinned{cpus}", cpus, 512, **specs) for cpus in (2, 4))
        server = boot(here.demo, flavorRef=two)["id"]

        def cpus() -> set[int]:
            (node,) = here.admin.at("2.78").get(f"/servers/{server}/topology")["nodes"]
            return set(node["cpu_pinning"].values())

        def gpus_used() -> int:
            return sum(2 - get_free_hardware(here, f"sim-000{n + 1}")[1].get("20b5", 0) for n in range(hosts))

        before = cpus()
        for decision, pinned in (("revertResize", 2), ("confirmResize", 4)):
            act_and_wait(here.demo, server, "resize", {"flavorRef": four}, "VERIFY_RESIZE")
            assert (len(cpus()), gpus_used()) == (4, 2)
            assert hosts == 2 or not cpus() & before
            act_and_wait(here.demo, server, decision, None, "ACTIVE")
            assert (len(cpus()), gpus_used(), here.used()["PCPU"]) == (pinned, 1, pinned)
