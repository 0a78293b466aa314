"""Guest events on the hypervisor update the server, and server changes reach the guest."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any

import pytest

from kilonova.agent.image_sources import AgentSources
from kilonova.bus.guest import GuestSpec
from kilonova.cmd.main import main
from kilonova.core import json
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.store import GuestStore
from tests.support.cloud import RunningCloud, cloud_fixture
from tests.support.compute_client import ComputeClient
from tests.support.resources import act, boot, create, delete, wait_for_status
from tests.support.waiting import wait_until

here = cloud_fixture()


@pytest.fixture
def demo(here: RunningCloud) -> Iterator[ComputeClient]:
    client = here.demo.at("2.96")
    yield client
    delete(client, *(row["id"] for row in client.get("/servers")["servers"]))


def trigger_guest_incident(here: RunningCloud, server: str, incident: str) -> int:
    """Run `kilonova guest SERVER INCIDENT` and return the exit code."""
    return main(["guest", server, incident, "--state-dir", str(here.directory)])


@pytest.mark.parametrize(
    ("incident", "status", "power", "back"),
    [("shutdown", "SHUTOFF", 4, "os-start"), ("crash", "SHUTOFF", 6, "os-start"), ("pause", "PAUSED", 3, "unpause")],
)
def test_a_server_follows_its_guest_and_comes_back(
    here: RunningCloud, demo: ComputeClient, incident: str, status: str, power: int, back: str
) -> None:
    server = boot(demo, networks="none")["id"]
    assert trigger_guest_incident(here, server, incident) == 0
    wait_for_status(demo, server, status)
    shown: dict[str, Any] = demo.get(f"/servers/{server}")["server"]
    assert shown["OS-EXT-STS:power_state"] == power
    recorded = [row["action"] for row in demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]]
    assert recorded == {"shutdown": ["stop"], "crash": ["crash"], "pause": []}[incident] + ["create"]
    act(demo, server, back, until="ACTIVE")


def test_a_guest_that_nobody_has_is_named(here: RunningCloud, capsys: pytest.CaptureFixture[str]) -> None:
    server = "00000000-0000-4000-8000-000000000000"
    assert trigger_guest_incident(here, server, "crash") == 1
    assert f"There is no simulated guest of server {server}" in capsys.readouterr().err


def test_a_hard_reboot_gives_a_guest_the_interfaces_that_it_has_now(demo: ComputeClient) -> None:
    server = boot(demo)
    act(demo, server["id"], "reboot", {"type": "HARD"}, until="ACTIVE")
    (address,) = [row for rows in server["addresses"].values() for row in rows]

    def log() -> str:
        body: dict[str, Any] = {"os-getConsoleOutput": {}}
        return str(demo.ok("POST", f"/servers/{server['id']}/action", body)["output"])

    wait_until(lambda: "boot 2 at" in log())
    assert f"lease of {address['addr']} obtained" in log()


def test_a_guest_gets_the_config_drive_that_a_conductor_renders(
    demo: ComputeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    given: list[dict[str, bytes]] = []
    ask = AgentSources.config_drive

    def seen(sources: AgentSources, guest: GuestSpec) -> Mapping[str, bytes]:
        given.append(dict(ask(sources, guest)))
        return given[-1]

    monkeypatch.setattr(AgentSources, "config_drive", seen)
    server = boot(demo, networks="none", config_drive=True, adminPass="Told-0nce")
    (files,) = given
    told = json.loads(files["openstack/latest/meta_data.json"])
    assert (told["uuid"], told["admin_pass"]) == (server["id"], "Told-0nce")


@pytest.mark.integration
def test_a_delete_does_not_wait_for_a_guest_that_is_still_being_made(here, demo, monkeypatch):
    begun, release, spawned = threading.Event(), threading.Event(), threading.Event()
    spawn = SimulatedDriver.start

    def held(*arguments, **options):
        begun.set()
        release.wait()
        try:
            return spawn(*arguments, **options)
        finally:
            spawned.set()

    monkeypatch.setattr(SimulatedDriver, "start", held)
    try:
        server = create(demo, networks="none")
        wait_until(begun.is_set)
        delete(demo, server)
    finally:
        release.set()
    wait_until(spawned.is_set)
    with closing(GuestStore(str(here.directory / "guests.db"))) as store:
        wait_until(lambda: store.find_hosts(server) == [])
