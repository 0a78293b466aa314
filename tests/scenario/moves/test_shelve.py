"""Shelve, offload and unshelve, as users see them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from kilonova.virt.simulated.driver import SimulatedDriver
from tests.databases import CloudDatabases
from tests.scenario.move_helpers import act_and_wait, boot_with_volume, host_of, last_events, refusal
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, start_cloud
from tests.support.compute_client import BASE
from tests.support.resources import IMAGE, boot, create_aggregate, delete, volume, wait_for_volume_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=5)
OFFLOADED = "SHELVED_OFFLOADED"


def images(here: RunningCloud) -> list[Any]:
    return list(here.demo.get("/images?name=s-shelved", service=IMAGE)["images"])


def set_protected(here: RunningCloud, protected: bool) -> None:
    """Change the image as its owner would, and leave no trace of Kilonova's protection."""
    (image,) = images(here)
    patch = [{"op": "replace", "path": "/protected", "value": protected}]
    patch += [{"op": "remove", "path": f"/{key}"} for key in image if key == "protected_while_shelved"]
    kind = {"X-Auth-Token": here.demo.token, "Content-Type": "application/openstack-images-v2.1-json-patch"}
    status, _, text = here.demo.transport.send(
        "PATCH", f"{BASE}{IMAGE}/images/{image['id']}", kind, json.dumps(patch).encode()
    )
    assert status == 200, text


def try_to_delete_image(here: RunningCloud) -> int:
    return here.demo.status("DELETE", f"/images/{images(here)[0]['id']}", service=IMAGE)


def delete_image(here: RunningCloud) -> None:
    set_protected(here, False)
    assert try_to_delete_image(here) == 204


@pytest.mark.also_with_threads
def test_a_shelved_server_leaves_its_host_and_keeps_addresses_and_volumes(
    tmp_path: Path, cloud_databases: CloudDatabases
) -> None:
    with start_cloud(tmp_path / "state", cloud_databases) as here:
        server, disk = boot_with_volume(here.demo)
        before = here.demo.get(f"/servers/{server}")["server"]
        assert act_and_wait(here.demo, server, "shelve", None, OFFLOADED)["addresses"] == before["addresses"]
        assert last_events(here, server) == [
            ("compute_shelve_instance", "Success"),
            ("compute_shelve_offload_instance", "Success"),
        ]
        assert (host_of(here, server), here.used(), [one["status"] for one in images(here)]) == (None, {}, ["active"])
        wait_for_volume_status(here.demo, disk, "reserved")

        after = act_and_wait(here.demo, server, "unshelve", None, "ACTIVE")
        assert (after["addresses"], after["image"], images(here)) == (before["addresses"], before["image"], [])
        assert host_of(here, server)

        act_and_wait(here.demo, server, "shelve", None, OFFLOADED)
        delete(here.demo, server)
        wait_until(lambda: (here.left(), images(here)) == (NO_LEFTOVERS, []))


def test_volumes_of_an_offloaded_server_change_from_2_20_on(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state") as here:
        server, old = boot_with_volume(here.demo)
        act_and_wait(here.demo, server, "shelve", None, OFFLOADED)
        path, new = f"/servers/{server}/os-volume_attachments", volume(here.demo)
        here.demo.at("2.19").refused(409, "POST", path, {"volumeAttachment": {"volumeId": new}})
        here.demo.at("2.49").refused(400, "POST", path, {"volumeAttachment": {"volumeId": new, "tag": "t"}})
        here.demo.at("2.20").ok("POST", path, {"volumeAttachment": {"volumeId": new}})
        here.demo.at("2.20").ok("DELETE", f"{path}/{old}")
        wait_for_volume_status(here.demo, old, "available")
        assert act_and_wait(here.demo, server, "unshelve", None, "ACTIVE")["os-extended-volumes:volumes_attached"] == [
            {"id": new}
        ]
        assert host_of(here, server)


def test_a_server_is_unshelved_in_a_zone_on_a_host_or_unpinned(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state") as here:
        for zone, host in (("north", "sim-0001"), ("east", "sim-0002")):
            create_aggregate(here.admin, zone, host, availability_zone=zone)
        server = boot(here.demo, availability_zone="north")["id"]

        def again(version: str, asked: Any) -> tuple[str, str | None]:
            act_and_wait(here.admin.at(version), server, "unshelve", asked, "ACTIVE")
            pinned = here.demo.at("2.96").get(f"/servers/{server}")["server"]["pinned_availability_zone"]
            host = host_of(here, server)
            act_and_wait(here.demo, server, "shelve", None, OFFLOADED)
            return host, pinned

        act_and_wait(here.demo, server, "shelve", None, OFFLOADED)
        assert again("2.76", {"availability_zone": "east"}) == ("sim-0001", "north")
        assert again("2.77", {"availability_zone": "east"}) == ("sim-0002", "east")
        admin = here.admin.at("2.91")
        refusal(here.admin.at("2.90"), 400, server, "unshelve", {"host": "sim-0002"})
        assert "is not available" in refusal(admin, 400, server, "unshelve", {"availability_zone": "west"})
        assert "could not be found" in refusal(admin, 400, server, "unshelve", {"host": "nowhere"})
        assert "not in the availability zone east" in refusal(admin, 409, server, "unshelve", {"host": "sim-0001"})
        assert again("2.91", {"host": "sim-0001", "availability_zone": None}) == ("sim-0001", None)


def test_a_shelved_server_stays_on_its_host_until_it_is_offloaded(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", config="[DEFAULT]\nshelved_offload_time = -1\n") as here:
        server = boot(here.demo)["id"]
        host = host_of(here, server)
        act_and_wait(here.demo, server, "pause", None, "PAUSED")
        act_and_wait(here.demo, server, "shelve", None, "SHELVED")
        assert OFFLOADED in refusal(here.demo.at("2.77"), 409, server, "unshelve", {"availability_zone": "nova"})
        delete_image(here)
        act_and_wait(here.admin, server, "shelveOffload", None, "SHELVED")  # the host has the only root disk
        act_and_wait(here.demo, server, "unshelve", None, "ACTIVE")
        assert host_of(here, server) == host

        act_and_wait(here.demo, server, "shelve", None, "SHELVED")
        act_and_wait(here.admin, server, "shelveOffload", None, OFFLOADED)
        delete_image(here)
        act_and_wait(here.demo, server, "unshelve", None, OFFLOADED)
        assert "of the shelved server is gone" in last_events(here, server)[-1][1]
        act_and_wait(here.admin, server, "os-resetState", {"state": "error"}, OFFLOADED)
        delete(here.demo, server)
        assert here.left() == NO_LEFTOVERS


def test_a_server_takes_events_while_it_is_unshelved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with start_cloud(tmp_path / "state") as here:
        server, codes, spawn = boot(here.demo)["id"], [], SimulatedDriver.start

        def tell() -> None:
            body = {"events": [{"name": "network-vif-plugged", "server_uuid": server}]}
            codes.append(here.admin.ok("POST", "/os-server-external-events", body)["events"][0]["code"])

        def plug_and_spawn(*arguments: Any, **options: Any) -> Any:
            tell()
            return spawn(*arguments, **options)

        act_and_wait(here.demo, server, "shelve", None, OFFLOADED)
        tell()
        monkeypatch.setattr(SimulatedDriver, "start", plug_and_spawn)
        act_and_wait(here.demo, server, "unshelve", None, "ACTIVE")
        assert codes == [422, 200]


@pytest.mark.parametrize(("offload_time", "status"), [(0, OFFLOADED), (-1, "SHELVED")])
def test_the_image_of_a_shelved_server_is_protected_until_it_is_not_needed(tmp_path, offload_time, status):
    with start_cloud(tmp_path / "state", config=f"[DEFAULT]\nshelved_offload_time = {offload_time}\n") as here:
        server = boot(here.demo)["id"]
        act_and_wait(here.demo, server, "shelve", None, status)
        assert try_to_delete_image(here) == 403

        set_protected(here, False)  # as Nova and earlier releases leave it
        here.admin.ok("POST", "/reconcilers/shelved_servers", {"reconcile": {}}, service="/scheduler")
        assert try_to_delete_image(here) == 403
        act_and_wait(here.demo, server, "unshelve", None, "ACTIVE")
        assert images(here) == []

        act_and_wait(here.demo, server, "shelve", None, status)
        delete(here.demo, server)
        wait_until(lambda: images(here) == [])


def test_an_image_that_its_owner_protects_outlasts_the_unshelve(tmp_path):
    with start_cloud(tmp_path / "state") as here:
        server = boot(here.demo)["id"]
        act_and_wait(here.demo, server, "shelve", None, OFFLOADED)
        set_protected(here, True)
        act_and_wait(here.demo, server, "unshelve", None, "ACTIVE")
        assert try_to_delete_image(here) == 403
