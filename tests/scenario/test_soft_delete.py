"""Soft delete: users can restore a deleted server within the reclaim interval, or delete it permanently."""

from __future__ import annotations

import pytest

from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture
from tests.support.compute_client import ComputeClient
from tests.support.resources import (
    VOLUME,
    act,
    boot,
    create,
    server_gone,
    volume,
    volume_gone,
    wait_for_status,
    wait_for_volume_status,
)

here = cloud_fixture(each_database=True, config="[DEFAULT]\nreclaim_instance_interval = 3600\n")


def listed(client: ComputeClient, query: str) -> set[str]:
    return {row["id"] for row in client.get(f"/servers?{query}")["servers"]}


@pytest.mark.also_with_threads
def test_a_deleted_server_can_be_restored_with_all_it_had(here: RunningCloud) -> None:
    demo = here.demo
    server = boot(demo)["id"]
    disk = volume(demo)
    demo.ok("POST", f"/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": disk}})
    before = wait_for_status(demo, server, "ACTIVE")
    demo.ok("DELETE", f"/servers/{server}", status=204)
    assert wait_for_status(demo, server, "SOFT_DELETED")["OS-EXT-STS:power_state"] == 4
    demo.ok("DELETE", f"/servers/{server}", status=204)  # a second time changes nothing
    assert listed(demo, "") == set()
    assert listed(here.admin, "all_tenants=1&deleted=1&status=SOFT_DELETED") == {server}
    assert "while it is in vm_state soft-delete" in demo.refused(
        409, "POST", f"/servers/{server}/action", {"os-start": None}
    )
    act(demo, server, "restore")
    after = wait_for_status(demo, server, "ACTIVE")
    assert (after["addresses"], listed(demo, "")) == (before["addresses"], {server})
    assert "while it is in vm_state active" in demo.refused(409, "POST", f"/servers/{server}/action", {"restore": None})
    history = demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    assert [row["action"] for row in history] == ["restore", "delete", "attach_volume", "create"]
    act(demo, server, "forceDelete")
    server_gone(demo, server)
    wait_for_volume_status(demo, disk, "available")
    demo.ok("DELETE", f"/volumes/{disk}", service=VOLUME)
    volume_gone(demo, disk)
    assert here.left() == NO_LEFTOVERS


def test_a_deleted_server_does_not_count_against_the_quota_and_comes_back_only_if_it_fits(here: RunningCloud) -> None:
    demo, quota = here.demo.at("2.37"), f"/os-quota-sets/{here.demo.project}"
    here.admin.ok("PUT", quota, {"quota_set": {"instances": 1}})
    first = boot(demo, networks="none")["id"]
    demo.ok("DELETE", f"/servers/{first}", status=204)
    wait_for_status(demo, first, "SOFT_DELETED")
    second = boot(demo, networks="none")["id"]
    refused = demo.refused(403, "POST", f"/servers/{first}/action", {"restore": None})
    assert "already used 1 of 1 instances" in refused
    assert wait_for_status(demo, first, "SOFT_DELETED")
    act(demo, second, "forceDelete")
    server_gone(demo, second)
    act(demo, first, "restore", until="ACTIVE")
    assert demo.get("/limits")["limits"]["absolute"]["totalInstancesUsed"] == 1
    act(demo, first, "forceDelete")
    server_gone(demo, first)
    here.admin.ok("DELETE", quota)


def test_a_server_that_never_ran_is_deleted_at_once(here: RunningCloud) -> None:
    made = create(here.admin, availability_zone="nova:nowhere")
    wait_for_status(here.admin, made, "ERROR")
    here.admin.ok("DELETE", f"/servers/{made}", status=204)
    server_gone(here.admin, made)


def test_a_group_shows_a_deleted_member_only_after_it_is_restored(here: RunningCloud) -> None:
    demo, body = here.demo, {"server_group": {"name": "near", "policy": "affinity"}}
    group = demo.at("2.64").ok("POST", "/os-server-groups", body)["server_group"]["id"]
    request = {
        "name": "member",
        "flavorRef": "42",
        "imageRef": demo.get("/images")["images"][0]["id"],
        "networks": "none",
    }
    server = demo.at("2.64").ok("POST", "/servers", {"server": request, "os:scheduler_hints": {"group": group}})[
        "server"
    ]["id"]
    wait_for_status(demo, server, "ACTIVE")
    demo.ok("DELETE", f"/servers/{server}", status=204)
    wait_for_status(demo, server, "SOFT_DELETED")
    assert demo.get(f"/os-server-groups/{group}")["server_group"]["members"] == []
    act(demo, server, "restore", until="ACTIVE")
    assert demo.get(f"/os-server-groups/{group}")["server_group"]["members"] == [server]
    act(demo, server, "forceDelete")
    server_gone(demo, server)
