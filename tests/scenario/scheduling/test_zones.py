"""Which host a server gets: zones, aggregates, disabled services; and what happens when there is none."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.scenario.move_helpers import get_host
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture, start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot, create, create_aggregate, delete, image, wait_for_build, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=3)
VERSION = "2.96"


here = cloud_fixture(each_database=True, hosts=3)


@pytest.fixture
def hosts(here: RunningCloud) -> Iterator[list[str]]:
    """The three hosts; afterwards no server is left."""
    found = here.admin.at(VERSION).get("/os-services?binary=nova-compute")["services"]
    yield sorted(row["host"] for row in found)
    servers = here.demo.get("/servers")["servers"]
    delete(here.demo, *(row["id"] for row in servers))
    assert here.left() == NO_LEFTOVERS


def set_status(here: RunningCloud, host: str, status: str) -> None:
    """Enable or disable the compute service of a host."""
    admin = here.admin.at(VERSION)
    (row,) = admin.get(f"/os-services?binary=nova-compute&host={host}")["services"]
    reason = {"disabled_reason": "maintenance"} if status == "disabled" else {}
    admin.ok("PUT", f"/os-services/{row['id']}", {"status": status} | reason)


@pytest.mark.also_with_threads
def test_a_zone_of_an_aggregate_is_where_its_servers_go(here: RunningCloud, hosts: list[str]) -> None:
    admin, demo = here.admin.at(VERSION), here.demo.at(VERSION)
    made = create_aggregate(admin, "east", hosts[1], availability_zone="east")
    zones = demo.get("/os-availability-zone")["availabilityZoneInfo"]
    assert {row["zoneName"] for row in zones} == {"nova", "east"}
    for _ in range(3):
        server = boot(demo, availability_zone="east", networks="none")
        assert server["OS-EXT-AZ:availability_zone"] == "east"
        assert get_host(here, server["id"]) == hosts[1]
    elsewhere = boot(demo, availability_zone="nova", networks="none")
    assert get_host(here, elsewhere["id"]) != hosts[1]
    nowhere = {"name": "s", "flavorRef": "42", "imageRef": image(demo), "networks": "none", "availability_zone": "west"}
    demo.refused(400, "POST", "/servers", {"server": nowhere})
    delete(demo, *(row["id"] for row in demo.get("/servers")["servers"]))
    admin.ok("POST", f"/os-aggregates/{made}/action", {"remove_host": {"host": hosts[1]}})
    admin.ok("DELETE", f"/os-aggregates/{made}")
    assert {row["zoneName"] for row in demo.get("/os-availability-zone")["availabilityZoneInfo"]} == {"nova"}


def test_a_disabled_host_gets_no_server_until_it_is_enabled(here: RunningCloud, hosts: list[str]) -> None:
    demo = here.demo.at(VERSION)
    for host in hosts[:2]:
        set_status(here, host, "disabled")
    try:
        placed = {get_host(here, boot(demo, networks="none")["id"]) for _ in range(3)}
        assert placed == {hosts[2]}
    finally:
        for host in hosts[:2]:
            set_status(here, host, "enabled")
    forbidding = "/resource_providers?required=COMPUTE_STATUS_DISABLED"
    wait_until(
        lambda: here.placement(forbidding)["resource_providers"] == []
    )  # the agent tells placement a little later
    placed = {get_host(here, boot(demo, networks="none")["id"]) for _ in range(2)}
    assert placed == set(hosts[:2])


def test_an_administrator_names_the_host(here: RunningCloud, hosts: list[str]) -> None:
    server = boot(here.admin.at(VERSION), availability_zone=f"nova:{hosts[2]}", networks="none")
    assert server["OS-EXT-SRV-ATTR:host"] == hosts[2]
    delete(here.admin, server["id"])


def test_a_server_that_no_host_can_take_is_an_error_with_the_reason_and_can_be_deleted(
    here: RunningCloud, hosts: list[str]
) -> None:
    demo = here.demo.at(VERSION)
    huge = {"name": "huge", "ram": 64, "vcpus": 1, "disk": 1_000_000, "id": "huge"}
    here.admin.ok("POST", "/flavors", {"flavor": huge})
    server = wait_for_status(demo, create(demo, flavorRef="huge", networks="none"), "ERROR")
    assert server["fault"]["code"] == 500
    assert server["fault"]["message"].startswith("No valid host was found.")
    assert server["OS-EXT-STS:vm_state"] == "error"
    (action,) = demo.get(f"/servers/{server['id']}/os-instance-actions")["instanceActions"]
    assert action["message"] == "Error"
    delete(demo, server["id"])
    assert demo.get("/servers")["servers"] == []
    here.admin.ok("DELETE", "/flavors/huge")


def faulty(tmp_path: Path, faults: str) -> Any:
    """Return a cloud with the given hypervisor faults. It uses SQLite only, as the database is irrelevant here."""
    return start_cloud(tmp_path / "state", hosts=4, config=f"[simulated]\nfaults = {faults}\n")


def test_a_host_that_fails_is_replaced_by_another(tmp_path: Path) -> None:
    with faulty(tmp_path, "spawn@1") as here:
        server = boot(here.demo.at(VERSION))
        (provider,) = here.allocations(server["id"])
        assert provider == here.provider(get_host(here, server["id"]))
        delete(here.demo, server["id"])
        assert here.left() == NO_LEFTOVERS


def test_when_every_host_fails_the_server_is_an_error_and_holds_nothing(tmp_path: Path) -> None:
    with faulty(tmp_path, "spawn@1-9") as here:
        demo: ComputeClient = here.demo.at(VERSION)
        server = wait_for_status(demo, create(demo), "ERROR")
        assert "fault" in server
        assert here.used() == {}
        delete(demo, server["id"])
        assert here.left() == NO_LEFTOVERS
        assert boots_again(here)


def boots_again(here: RunningCloud) -> bool:
    """Return whether one of the next four servers becomes ACTIVE, using up any remaining injected faults."""
    for _ in range(4):
        made = create(here.demo.at(VERSION))
        shown = wait_for_build(here.demo.at(VERSION), made)
        delete(here.demo, made)
        if shown["status"] == "ACTIVE":
            return True
    return False
