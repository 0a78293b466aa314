"""The Compute API's proxies for volumes and snapshots, checked at the volume service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.core import ids
from tests.support.compute_client import BASE, COMPUTE, ComputeClient
from tests.support.waiting import wait_until

VOLUMES = "/os-volumes"


@pytest.fixture
def old(demo: ComputeClient) -> ComputeClient:
    """The member, at the last version that has these operations."""
    return demo.at("2.35")


@pytest.fixture
def volume(old: ComputeClient) -> Iterator[str]:
    """A volume that was created through the Compute API."""
    made = old.ok("POST", VOLUMES, {"volume": {"size": "1", "display_name": "proxied"}})["volume"]["id"]
    yield made
    old.request("DELETE", f"{VOLUMES}/{made}")


def stored(client: ComputeClient, path: str) -> Any:
    """Return the volume service's response for a path."""
    return client.get(f"/v3/{client.project}{path}", service="/volume")


def test_a_volume_is_created_shown_and_deleted(old: ComputeClient, alt: ComputeClient) -> None:
    asked = {"size": 2, "display_name": "data", "display_description": "old", "metadata": {"colour": "blue"}}
    answer = old.request("POST", VOLUMES, {"volume": asked | {"availability_zone": "nova"}})
    made = answer.body["volume"]
    path = f"{VOLUMES}/{made['id']}"
    assert (answer.status, answer.headers["location"]) == (200, f"{BASE}{COMPUTE}{path}")
    record = stored(old, f"/volumes/{made['id']}")["volume"]
    assert (record["name"], record["description"], record["size"]) == ("data", "old", 2)
    shown = old.get(path)["volume"]
    assert shown == {
        "id": made["id"],
        "status": "available",
        "size": 2,
        "availabilityZone": "nova",
        "createdAt": record["created_at"],
        "displayName": "data",
        "displayDescription": "old",
        "volumeType": record["volume_type"],
        "snapshotId": None,
        "metadata": {"colour": "blue"},
        "attachments": [{}],
    }
    for listed in (VOLUMES, f"{VOLUMES}/detail"):
        assert shown in old.get(listed)["volumes"]
        assert alt.get(listed)["volumes"] == []
    alt.refused(404, "DELETE", path)
    old.ok("DELETE", path, status=202)
    for method in ("GET", "DELETE"):
        old.refused(404, method, path)


def test_an_attached_volume_names_its_server_and_stays(old: ComputeClient, volume: str, server: dict[str, Any]) -> None:
    attachments = f"/servers/{server['id']}/os-volume_attachments"
    old.ok("POST", attachments, {"volumeAttachment": {"volumeId": volume}})
    path = f"{VOLUMES}/{volume}"
    wait_until(lambda: old.get(path)["volume"]["status"] == "in-use")
    (attached,) = old.get(path)["volume"]["attachments"]
    assert attached == {"id": volume, "volumeId": volume, "serverId": server["id"], "device": attached["device"]}
    old.refused(400, "DELETE", path)
    old.refused(400, "POST", "/os-snapshots", {"snapshot": {"volume_id": volume}})
    body = {"volume_id": volume, "force": "true"}
    forced = old.ok("POST", "/os-snapshots", {"snapshot": body})["snapshot"]["id"]
    old.ok("DELETE", f"/os-snapshots/{forced}", status=202)
    old.ok("DELETE", f"{attachments}/{volume}", status=202)
    wait_until(lambda: old.get(path)["volume"]["status"] == "available")


def test_a_snapshot_is_created_shown_used_and_deleted(old: ComputeClient, volume: str, alt: ComputeClient) -> None:
    asked = {"volume_id": volume, "display_name": "monday", "display_description": "old"}
    made = old.ok("POST", "/os-snapshots", {"snapshot": asked})["snapshot"]
    path = f"/os-snapshots/{made['id']}"
    record = stored(old, f"/snapshots/{made['id']}")["snapshot"]
    shown = old.get(path)["snapshot"]
    assert shown == {
        "id": made["id"],
        "volumeId": volume,
        "status": "available",
        "size": 1,
        "createdAt": record["created_at"],
        "displayName": "monday",
        "displayDescription": "old",
    }
    for listed in ("/os-snapshots", "/os-snapshots/detail"):
        assert shown in old.get(listed)["snapshots"]
    copy = old.ok("POST", VOLUMES, {"volume": {"size": 1, "snapshot_id": made["id"]}})["volume"]
    assert copy["snapshotId"] == made["id"]
    old.ok("DELETE", f"{VOLUMES}/{copy['id']}", status=202)
    old.refused(400, "DELETE", f"{VOLUMES}/{volume}")
    alt.refused(404, "DELETE", path)
    old.ok("DELETE", path, status=202)
    assert stored(old, "/snapshots")["snapshots"] == []
    for method in ("GET", "DELETE"):
        old.refused(404, method, path)


def test_lists_come_in_pages(old: ComputeClient, volume: str) -> None:
    other = old.ok("POST", VOLUMES, {"volume": {"size": 1}})["volume"]["id"]
    every = [row["id"] for row in old.get(VOLUMES)["volumes"]]
    assert {volume, other} <= set(every)
    assert [row["id"] for row in old.get(f"{VOLUMES}?limit=1&offset=1")["volumes"]] == every[1:2]
    old.refused(400, "GET", f"{VOLUMES}?limit=x")
    old.ok("DELETE", f"{VOLUMES}/{other}")


def test_what_the_volume_service_refuses_is_refused(old: ComputeClient, admin: ComputeClient) -> None:
    unknown = ids.new_uuid()
    for wrong in ({}, {"size": 0}, {"size": 1, "volume_type": "nothing"}, {"size": 1, "availability_zone": "moon"}):
        assert old.status("POST", VOLUMES, {"volume": wrong}) in (400, 404)
    assert unknown in old.refused(404, "POST", VOLUMES, {"volume": {"size": 1, "snapshot_id": unknown}})
    old.refused(404, "POST", "/os-snapshots", {"snapshot": {"volume_id": unknown}})
    quotas = f"/v3/{admin.project}/os-quota-sets/{old.project}"
    admin.ok("PUT", quotas, {"quota_set": {"volumes": 0}}, service="/volume")
    try:
        assert "xceeded" in old.refused(403, "POST", VOLUMES, {"volume": {"size": 1}})
    finally:
        admin.ok("DELETE", quotas, service="/volume")


@pytest.mark.parametrize("name", ["detail", ".."])
def test_the_name_of_a_list_is_no_id(name: str, old: ComputeClient) -> None:
    body = {"volume": {"size": 1, "snapshot_id": name}}
    assert "could not be found" in old.refused(404, "POST", VOLUMES, body)
