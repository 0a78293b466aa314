"""Servers with accelerators, through the APIs of an all-in-one cloud with a fake Cyborg."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.core import ids
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, start_cloud
from tests.support.fake_port import serve_app
from tests.support.resources import NETWORK, PLACEMENT, boot, create, delete, image, network, wait_for_status
from tests.support.waiting import wait_until
from tests.workflows.fake_cyborg import Cyborg, ports_with_profiles

SCHEDULER = "/scheduler"
PROFILE = {"name": "fpga", "groups": [{"resources:FPGA": "1", "trait:COMPUTE_NODE": "forbidden", "accel:id": "b"}]}


@pytest.fixture
def cyborg() -> Cyborg:
    return Cyborg(profiles=[PROFILE])


@pytest.fixture
def here(tmp_path: Path, cyborg: Cyborg) -> Iterator[RunningCloud]:
    with serve_app(cyborg) as port:
        config = f"[cyborg]\nendpoint_override = http://127.0.0.1:{port}/v2\n"
        with start_cloud(tmp_path / "state", config=config) as made:
            yield made


def flavor(here: RunningCloud, profile: str) -> str:
    body = {"flavor": {"name": f"with-{profile}", "vcpus": 1, "ram": 128, "disk": 1}}
    made = str(here.admin.ok("POST", "/flavors", body)["flavor"]["id"])
    here.admin.ok("POST", f"/flavors/{made}/os-extra_specs", {"extra_specs": {"accel:device_profile": profile}})
    return made


def card(here: RunningCloud, host: str) -> str:
    """A device's provider below a host, as the accelerator service would make it."""
    root = here.provider(host)
    uuid = ids.derived_uuid(root, "card")
    body = {"uuid": uuid, "name": f"{host}_card", "parent_provider_uuid": root}
    version = {"service": PLACEMENT, "OpenStack_API_Version": "placement 1.36"}
    generation = here.admin.ok("POST", "/resource_providers", body, status=200, **version)["generation"]
    inventories = {"inventories": {"FPGA": {"total": 1}}, "resource_provider_generation": generation}
    here.admin.ok("PUT", f"/resource_providers/{uuid}/inventories", inventories, status=200, **version)
    return uuid


@pytest.mark.also_with_threads
def test_a_server_holds_its_device_until_it_is_deleted_and_another_finds_none(
    here: RunningCloud, cyborg: Cyborg
) -> None:
    device, chosen = card(here, "sim-0002"), flavor(here, "fpga")
    server = create(here.demo, flavorRef=chosen)
    wait_until(lambda: cyborg.binding)
    here.admin.at("2.82").ok("POST", "/os-server-external-events", {"events": cyborg.resolve()})
    wait_for_status(here.demo, server, "ACTIVE")
    assert here.allocations(server)[device]["resources"] == {"FPGA": 1}
    assert [(arq["state"], arq["device_rp_uuid"], arq["hostname"]) for arq in cyborg.arqs.values()] == [
        ("Bound", device, "sim-0002")
    ]
    assert capacity(here, chosen) == 0
    delete(here.demo, server)
    assert (cyborg.arqs, here.left(), capacity(here, chosen)) == ({}, NO_LEFTOVERS, 1)


def test_an_unknown_profile_is_reported_and_nothing_is_created(here: RunningCloud, cyborg: Cyborg) -> None:
    card(here, "sim-0002")
    values = {"name": "s", "flavorRef": flavor(here, "gone"), "imageRef": image(here.demo), "networks": "none"}
    said = here.demo.at("2.37").refused(400, "POST", "/servers", {"server": values})
    assert said == "Device profile gone of the flavor cannot be used: there is none of that name."
    asked = {"capacity": {"flavor": values["flavorRef"]}}
    said = here.admin.refused(400, "POST", "/capacity", asked, service=SCHEDULER)
    assert "Device profile gone" in said
    assert here.demo.get("/servers")["servers"] == []
    assert (cyborg.arqs, here.left()) == ({}, NO_LEFTOVERS)


def new_port(here: RunningCloud) -> str:
    body = {"port": {"network_id": network(here.demo), "binding:vnic_type": "accelerator-direct"}}
    return str(here.demo.ok("POST", "/ports", body, service=NETWORK, status=201)["port"]["id"])


def test_a_port_gets_its_device_with_a_new_server_and_cannot_leave_it(here: RunningCloud, cyborg: Cyborg) -> None:
    cyborg.instant = True
    device, port, other = card(here, "sim-0002"), new_port(here), new_port(here)
    with ports_with_profiles({port: "fpga", other: "fpga"}):
        server = boot(here.demo, networks=[{"port": port}])["id"]
        path = f"/servers/{server}/os-interface"
        assert "cannot be attached" in here.demo.refused(400, "POST", path, {"interfaceAttachment": {"port_id": other}})
    assert here.allocations(server)[device]["resources"] == {"FPGA": 1}
    profile = here.admin.ok("GET", f"/ports/{port}", service=NETWORK)["port"]["binding:profile"]
    assert (profile["arq_uuid"], profile["pci_slot"]) == (*cyborg.arqs, "0000:3b:00.1")
    assert "or detached" in here.demo.refused(400, "DELETE", f"{path}/{port}")
    assert "ports with accelerators" in here.demo.refused(400, "POST", f"/servers/{server}/action", {"shelve": None})
    delete(here.demo, server)
    assert (cyborg.arqs, here.used()) == ({}, {})


def test_a_port_needs_a_profile_with_one_device(here: RunningCloud, cyborg: Cyborg) -> None:
    cyborg.profiles = [{"name": "two", "groups": [{"resources:FPGA": "1"}, {"resources:PGPU": "1"}]}]
    port = new_port(here)
    values = {"name": "s", "flavorRef": "1", "imageRef": image(here.demo), "networks": [{"port": port}]}
    for profile, expected in (
        ("", f"Port {port} has the vnic_type accelerator-direct, but no device_profile."),
        ("gone", f"Device profile gone of port {port} cannot be used: there is none of that name."),
        ("two", f"Device profile two of port {port} cannot be used: it asks for 2 devices, and a port has one."),
    ):
        with ports_with_profiles({port: profile}):
            assert here.demo.refused(400, "POST", "/servers", {"server": values}) == expected
    assert here.demo.get("/servers")["servers"] == []


def test_a_cloud_without_an_accelerator_service_refuses_the_flavor(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", hosts=1) as here:
        values = {"name": "s", "flavorRef": flavor(here, "fpga"), "imageRef": image(here.demo), "networks": "none"}
        said = here.demo.at("2.37").refused(400, "POST", "/servers", {"server": values})
    assert said == "Device profile fpga of the flavor cannot be used: this cloud has no accelerator service."


@pytest.mark.integration
def test_an_unreachable_accelerator_service_is_reported_like_any_other(tmp_path: Path) -> None:
    config = "[cyborg]\nendpoint_override = http://127.0.0.1:9/\n"
    with start_cloud(tmp_path / "state", hosts=1, config=config) as here:
        values = {"name": "s", "flavorRef": flavor(here, "fpga"), "imageRef": image(here.demo), "networks": "none"}
        said = here.demo.at("2.37").refused(503, "POST", "/servers", {"server": values})
        assert said.startswith("The accelerator service does not answer: ")
        asked = {"capacity": {"flavor": values["flavorRef"]}}
        assert here.admin.request("POST", "/capacity", asked, service=SCHEDULER).status == 503
        assert here.demo.get("/servers")["servers"] == []


def capacity(here: RunningCloud, chosen: str) -> int:
    asked = {"capacity": {"flavor": chosen}}
    return int(here.admin.ok("POST", "/capacity", asked, service=SCHEDULER)["capacity"]["fits"])
