"""External events that trigger an action on a server: volume-extended and power-update."""

from __future__ import annotations

from typing import Any

from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete
from tests.support.waiting import wait_until


def events_of(client: ComputeClient, server: str) -> list[tuple[str, str]]:
    """(event, result) of everything that was done to the server."""
    shown = client.at("2.37")
    actions = shown.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    found = (shown.get(f"/servers/{server}/os-instance-actions/{one['request_id']}") for one in actions)
    return [(event["event"], event["result"]) for one in found for event in one["instanceAction"]["events"]]


def test_a_volume_that_is_in_use_grows_with_its_guest(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any]
) -> None:
    volume = demo.ok("POST", "/volumes", {"volume": {"size": 1}}, service="/volume/v3")["volume"]["id"]
    path, grow = f"/volumes/{volume}", {"os-extend": {"new_size": 3}}
    demo.ok("POST", f"/servers/{server['id']}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
    wait_until(lambda: demo.get(path, service="/volume/v3")["volume"]["status"] == "in-use")
    old: dict[str, Any] = {"service": "/volume/v3", "OpenStack_API_Version": "volume 3.41"}
    new: dict[str, Any] = {"service": "/volume/v3", "OpenStack_API_Version": "volume 3.42"}
    demo.refused(400, "POST", f"{path}/action", grow, **old)
    demo.ok("POST", f"{path}/action", grow, status=202, **new)
    wait_until(lambda: ("compute_extend_volume", "Success") in events_of(admin, server["id"]))
    wait_until(lambda: demo.get(path, service="/volume/v3")["volume"]["status"] == "in-use")
    assert demo.get(path, service="/volume/v3")["volume"]["size"] == 3


def test_a_power_update_event_changes_the_power_state(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any]
) -> None:
    def told(tag: str) -> None:
        event = {"name": "power-update", "server_uuid": server["id"], "tag": tag}
        admin.at("2.76").ok("POST", "/os-server-external-events", {"events": [event]})

    def state() -> str:
        return str(demo.get(f"/servers/{server['id']}")["server"]["status"])

    told("POWER_ON")  # it runs already
    told("POWER_OFF")
    wait_until(lambda: state() == "SHUTOFF")
    told("POWER_ON")
    wait_until(lambda: state() == "ACTIVE")
    assert events_of(admin, server["id"]).count(("compute_power_update", "Success")) == 2


def test_the_status_in_the_response_says_whether_an_event_was_accepted(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any]
) -> None:
    admin.ok("POST", "/flavors", {"flavor": {"name": "huge", "id": "huge", "ram": 64, "vcpus": 1, "disk": 900_000}})
    without_host = boot_bare(demo, flavorRef="huge")["id"]
    plugged = {"name": "network-vif-plugged", "server_uuid": server["id"]}
    expected = [
        (plugged, "completed", 200),
        (plugged | {"status": "failed"}, "completed", 200),
        (plugged | {"status": "in-progress"}, "completed", 200),
        (plugged | {"status": "completed", "server_uuid": "00000000-0000-4000-8000-000000000000"}, "failed", 404),
        (plugged | {"status": "completed", "server_uuid": without_host}, "failed", 422),
        ({"name": "power-update", "server_uuid": without_host}, "failed", 400),
    ]
    body = {"events": [event for event, _, _ in expected]}
    results = admin.at("2.76").ok("POST", "/os-server-external-events", body, status=207)["events"]
    assert results == [event | {"status": status, "code": code} for event, status, code in expected]
    delete(demo, without_host)
    admin.ok("DELETE", "/flavors/huge")
