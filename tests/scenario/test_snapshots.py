"""Snapshots and backups of servers, as their users see them. They have a cloud of their own, as they leave images."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import (
    IMAGE,
    VOLUME,
    act,
    boot_bare,
    console,
    upload_image,
    wait_for_latest_action,
    wait_for_status,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=3)


@pytest.fixture(scope="module")
def here(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    folder = tmp_path_factory.mktemp("snapshots")
    rules = {"os_compute_api:servers:create_image:allow_volume_backed": "not role:guest"}
    (folder / "policy.yaml").write_text(json.dumps(rules))
    config = f"[quota]\ninstances = -1\n[oslo_policy]\npolicy_file = {folder}/policy.yaml\n"
    with start_cloud(folder / "state", config=config) as made:
        yield made


def take(client: ComputeClient, server: Any, action: str = "createImage", **body: Any) -> Any:
    made = act(client.at("2.45"), server, action, {"name": "picture"} | body, status=202)["image_id"]
    wait_for_status(client, server, "ACTIVE")
    return client.get(f"/images/{made}", service=IMAGE)


def names(client: ComputeClient, server: Any) -> list[str]:
    return sorted(one["name"] for one in client.get(f"/images?instance_uuid={server['id']}", service=IMAGE)["images"])


def on_volumes(client: ComputeClient, **properties: str) -> Any:
    disk = {"destination_type": "volume", "volume_size": 1}
    root = disk | {
        "source_type": "image",
        "uuid": upload_image(client, hw_qemu_guest_agent="yes", **properties),
        "boot_index": 0,
    }
    return boot_bare(client, imageRef="", block_device_mapping_v2=[root, disk | {"source_type": "blank"}])


@pytest.mark.also_with_threads
def test_a_snapshot_inherits_properties_and_has_the_disk(here: RunningCloud) -> None:
    demo = here.demo
    base = upload_image(demo, os_distro="debian", bittorrent="yes", img_signature="x")
    server = boot_bare(demo, imageRef=base)
    image = take(demo, server, metadata={"why": "upgrade", "visibility": "public", "owner": "other"})
    wanted = {
        "status": "active", "visibility": "private", "owner": demo.project, "image_type": "snapshot", "why": "upgrade",
        "instance_uuid": server["id"], "base_image_ref": base, "os_distro": "debian", "min_disk": 1,
        "bittorrent": None, "img_signature": None,
    }  # fmt: skip
    assert {key: image.get(key) for key in wanted} == wanted
    assert wait_for_latest_action(demo, server) == ("createImage", [("compute_snapshot_instance", "Success")])
    assert "boot 2 at" in console(demo, boot_bare(demo, imageRef=image["id"]))


def test_the_minimums_of_a_snapshot_must_be_numbers(here: RunningCloud) -> None:
    server = boot_bare(here.demo, imageRef=upload_image(here.demo))
    for key, value in (("min_ram", "much"), ("min_ram", "-1"), ("min_disk", "9" * 20)):
        body = {"createImage": {"name": "s", "metadata": {key: value}}}
        assert key in here.demo.refused(400, "POST", f"/servers/{server['id']}/action", body)
    image = take(here.demo, server, metadata={"min_ram": "64", "min_disk": "0"})
    assert (image["min_ram"], image["min_disk"]) == (64, 1)


def test_the_snapshot_of_a_root_volume_has_only_the_requested_min_disk(here: RunningCloud) -> None:
    server = on_volumes(here.demo)
    assert [take(here.demo, server, metadata=given)["min_disk"] for given in ({}, {"min_disk": "3"})] == [0, 3]


def test_older_microversions_answer_with_a_location_and_count_metadata(here: RunningCloud) -> None:
    demo = here.demo
    server = boot_bare(demo, imageRef=upload_image(demo))
    path, backup = f"/servers/{server['id']}/action", {"name": "b", "backup_type": "daily"}
    many = {"createImage": {"name": "many", "metadata": {str(number): "" for number in range(129)}}}
    assert "image service" not in demo.at("2.38").refused(403, "POST", path, many)
    assert "image service" in demo.at("2.39").refused(403, "POST", path, many)
    for body, located in (
        ({"createImage": {"name": "picture"}}, True),
        ({"createBackup": backup | {"rotation": "1"}}, True),
        ({"createBackup": backup | {"rotation": 0}}, False),
    ):
        answer = demo.at("2.44").request("POST", path, body)
        assert (answer.status, answer.body, "/images/" in answer.headers.get("location", "")) == (202, None, located)
        wait_for_status(demo, server, "ACTIVE")
    assert names(demo, server) == ["picture"]


def test_the_owner_of_a_server_sees_the_snapshot_of_an_administrator(here: RunningCloud) -> None:
    image = take(here.admin, boot_bare(here.demo, imageRef=upload_image(here.demo)))
    assert here.demo.get(f"/images/{image['id']}", service=IMAGE)["owner"] == here.admin.project


def test_rotation_deletes_only_the_projects_oldest_backups_of_the_type(here: RunningCloud) -> None:
    demo = here.demo
    server = boot_bare(demo, imageRef=upload_image(demo))
    marks: dict[str, Any] = {"instance_uuid": server["id"], "image_type": "backup", "backup_type": "daily"}
    upload_image(here.admin, name="foreign", **marks)
    upload_image(demo, **marks | {"name": "protected", "protected": True})
    for name, kind in (("w", "weekly"), ("1", "daily"), ("2", "daily"), ("3", "daily")):
        take(demo, server, "createBackup", name=name, backup_type=kind, rotation=2)
    assert names(here.admin, server) == ["2", "3", "foreign", "protected", "w"]
    assert wait_for_latest_action(demo, server) == ("createBackup", [("compute_backup_instance", "Success")])


def test_the_image_of_volumes_is_complete_at_once_and_boots(here: RunningCloud) -> None:
    demo = here.demo
    server = on_volumes(demo)
    image = take(demo, server)
    assert (image["status"], image["size"]) == ("active", 0)
    assert console(demo, server).endswith("file systems frozen\nfile systems thawed\n")
    assert wait_for_latest_action(demo, server) == ("createImage", [("api_snapshot_instance", "Success")])
    attached = boot_bare(demo, imageRef=image["id"])["os-extended-volumes:volumes_attached"]
    sources = {demo.get(f"/volumes/{one['id']}", service=VOLUME)["volume"]["snapshot_id"] for one in attached}
    assert sources == {entry["snapshot_id"] for entry in json.loads(image["block_device_mapping"])}
    assert len(sources) == 2
    backup = {"createBackup": {"name": "b", "backup_type": "daily", "rotation": 1}}
    assert "volume-backed" in demo.refused(400, "POST", f"/servers/{server['id']}/action", backup)


def test_a_policy_can_forbid_images_of_volumes(here: RunningCloud) -> None:
    admin, alt = here.admin, login(here.demo.transport, "alt_demo", "alt_demo")
    role = admin.ok("POST", "/roles", {"role": {"name": "guest"}}, service="/identity/v3")["role"]["id"]
    admin.ok("PUT", f"/projects/{alt.project}/users/{alt.user}/roles/{role}", service="/identity/v3")
    guest = login(alt.transport, "alt_demo", "alt_demo")
    path = f"/servers/{on_volumes(guest)['id']}/action"
    assert "allow_volume_backed" in guest.refused(403, "POST", path, {"createImage": {"name": "p"}})


def test_a_quota_for_one_of_two_snapshots_leaves_none(here: RunningCloud) -> None:
    admin = here.admin
    server = on_volumes(admin)
    admin.ok("PUT", f"/os-quota-sets/{admin.project}", {"quota_set": {"snapshots": 1}}, service=VOLUME)
    assert "quota" in admin.refused(403, "POST", f"/servers/{server['id']}/action", {"createImage": {"name": "p"}})
    assert console(admin, server).endswith("thawed\n")
    wait_until(lambda: not admin.get("/snapshots", service=VOLUME)["snapshots"])


@pytest.mark.parametrize(("required", "status", "left"), [("yes", 409, []), ("no", 202, ["p"])])
def test_a_guest_that_must_freeze_and_cannot_gets_no_image(
    here: RunningCloud, required: str, status: int, left: list[str]
) -> None:
    server = on_volumes(here.demo, os_require_quiesce=required)
    act(here.demo, server, "pause", until="PAUSED")
    act(here.admin, server, "os-resetState", {"state": "active"})
    assert here.demo.status("POST", f"/servers/{server['id']}/action", {"createImage": {"name": "p"}}) == status
    assert names(here.demo, server) == left
