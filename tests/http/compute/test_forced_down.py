"""A volume stays with its server while the server's host is forced down."""

from __future__ import annotations

from typing import Any

from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until

VOLUME = "/volume/v3"


def test_a_volume_cannot_be_detached_from_a_host_that_is_forced_down(
    demo: ComputeClient, admin: ComputeClient, server: dict[str, Any]
) -> None:
    volumes, newest = f"/{demo.project}/volumes", admin.at("2.53")
    volume = demo.ok("POST", volumes, {"volume": {"size": 1}}, service=VOLUME)["volume"]["id"]

    def status() -> str:
        return str(demo.get(f"{volumes}/{volume}", service=VOLUME)["volume"]["status"])

    attachments = f"/servers/{server['id']}/os-volume_attachments"
    wait_until(lambda: status() == "available")
    demo.ok("POST", attachments, {"volumeAttachment": {"volumeId": volume}})
    wait_until(lambda: status() == "in-use")
    host = admin.get(f"/servers/{server['id']}")["server"]["OS-EXT-SRV-ATTR:host"]
    service = newest.get(f"/os-services?host={host}&binary=nova-compute")["services"][0]["id"]
    newest.ok("PUT", f"/os-services/{service}", {"forced_down": True})
    try:
        wait_until(lambda: demo.status("DELETE", f"{attachments}/{volume}") == 409)
        assert status() == "in-use"
    finally:
        newest.ok("PUT", f"/os-services/{service}", {"forced_down": False})
    wait_until(lambda: demo.status("DELETE", f"{attachments}/{volume}") == 202)
    wait_until(lambda: status() == "available")
    demo.ok("DELETE", f"{volumes}/{volume}", service=VOLUME)
