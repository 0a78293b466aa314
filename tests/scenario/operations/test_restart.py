"""A cloud keeps its state across a restart, even on another port."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.databases import CloudDatabases
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import (
    NETWORK,
    PLACEMENT,
    VOLUME,
    act,
    attach_volume,
    boot,
    delete,
    volume,
    wait_for_volume_status,
)

pytestmark = pytest.mark.slow(sample=5)
VERSION = "2.96"


def create_resources(here: RunningCloud) -> dict[str, str]:
    """Two servers (one has a volume and is ACTIVE, one is stopped), a flavor and a key pair."""
    flavor = {"name": "custom", "ram": 128, "vcpus": 1, "disk": 1, "id": "custom"}
    here.admin.ok("POST", "/flavors", {"flavor": flavor})
    demo = here.demo.at(VERSION)
    demo.ok("POST", "/os-keypairs", {"keypair": {"name": "key", "type": "ssh", "public_key": KEY}}, status=201)
    running = boot(demo, name="running", flavorRef="custom", key_name="key", metadata={"a": "b"})["id"]
    disk = volume(demo, name="disk")
    attach_volume(demo, running, disk)
    off = boot(demo, name="off")["id"]
    act(demo, off, "os-stop", until="SHUTOFF")
    return {"running": running, "off": off, "disk": disk}


KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"


def collect_visible_state(here: RunningCloud) -> dict[str, Any]:
    """Return the resources that a user and an administrator see, without links to the cloud's own URL."""
    admin, demo = here.admin.at(VERSION), here.demo.at(VERSION)
    providers = here.placement("/resource_providers")["resource_providers"]
    found = {
        "servers": demo.get("/servers/detail")["servers"],
        "flavors": demo.get("/flavors/detail")["flavors"],
        "keypairs": demo.get("/os-keypairs")["keypairs"],
        "ports": demo.get("/ports", service=NETWORK)["ports"],
        "volumes": demo.get("/volumes/detail", service=VOLUME)["volumes"],
        "hosts": [(row["host"], row["binary"], row["state"]) for row in admin.get("/os-services")["services"]],
        "hypervisors": [row["id"] for row in admin.get("/os-hypervisors")["hypervisors"]],
        "providers": [(row["uuid"], row["name"], row["generation"]) for row in providers],
        "inventories": {
            row["uuid"]: here.placement(f"/resource_providers/{row['uuid']}/inventories")["inventories"]
            for row in providers
        },
        "used": here.used(),
    }
    return dict(without_links(found))


def without_links(value: Any) -> Any:
    """Return the value without its `links` keys, which contain the cloud's URL."""
    if isinstance(value, dict):
        return {key: without_links(inner) for key, inner in value.items() if key != "links"}
    if isinstance(value, list):
        return [without_links(inner) for inner in value]
    return value


@pytest.fixture
def lives(tmp_path_factory: pytest.TempPathFactory, cloud_databases: CloudDatabases) -> Iterator[dict[str, Any]]:
    """The state seen before a restart, and the restarted cloud, which runs on another port."""
    directory = tmp_path_factory.mktemp("restart") / "state"
    with start_cloud(directory, cloud_databases) as first:
        made = create_resources(first)
        before, token, lines = collect_visible_state(first), first.demo.token, len(first.log())
    with start_cloud(directory, cloud_databases, port=8775) as second:
        yield {"made": made, "before": before, "token": token, "lines": lines, "here": second}


@pytest.mark.also_with_threads
def test_everything_is_as_it_was(lives: dict[str, Any]) -> None:
    now = collect_visible_state(lives["here"])
    for what, before in lives["before"].items():
        assert now[what] == before, what


def test_inventories_are_not_sent_again(lives: dict[str, Any]) -> None:
    collect_visible_state(lives["here"])
    since = lives["here"].log()[lives["lines"] :]
    writes = [line for line in since if '"PUT /placement' in line or '"POST /placement' in line]
    assert writes == []


def test_a_token_from_before_the_restart_is_valid(lives: dict[str, Any]) -> None:
    old = ComputeClient(lives["here"].transport, lives["token"], "", "", VERSION)
    assert len(old.get("/servers")["servers"]) == 2


def test_the_catalogue_says_where_the_cloud_is_now(lives: dict[str, Any]) -> None:
    here: RunningCloud = lives["here"]
    catalogue = here.demo.get("/v3/auth/catalog", service="/identity")["catalog"]
    urls = {endpoint["url"] for service in catalogue for endpoint in service["endpoints"]}
    assert urls
    assert all(url.startswith("http://127.0.0.1:8775/") for url in urls), urls


def test_what_a_server_had_still_works(lives: dict[str, Any]) -> None:
    here, made = lives["here"], lives["made"]
    demo: ComputeClient = here.demo.at(VERSION)
    output = demo.ok("POST", f"/servers/{made['running']}/action", {"os-getConsoleOutput": {}})["output"]
    assert "running login:" in output
    act(demo, made["off"], "os-start", until="ACTIVE")
    demo.ok("DELETE", f"/servers/{made['running']}/os-volume_attachments/{made['disk']}", status=202)
    wait_for_volume_status(demo, made["disk"], "available")
    delete(demo, made["running"], made["off"])
    assert here.used() == {}
    assert demo.status("GET", "/", service=PLACEMENT) == 200
