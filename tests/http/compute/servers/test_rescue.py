"""Rescue and unrescue, as a user sees them."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.core import ids
from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE, act, boot_bare, delete, root_volume, wait_for_status


@pytest.mark.also_with_threads
@pytest.mark.parametrize("first", [None, "os-stop"])
def test_a_server_starts_from_the_rescue_image_and_back_from_its_own_disk(
    demo: ComputeClient, server: dict[str, Any], first: str | None
) -> None:
    if first is not None:
        act(demo, server, first, status=202, until="SHUTOFF")
    answer = act(demo, server, "rescue", {"adminPass": "let me in"}, status=200)
    assert answer == {"adminPass": "let me in"}
    assert wait_for_status(demo, server, "RESCUE")["OS-EXT-STS:power_state"] == 1
    history = demo.get(f"/servers/{server['id']}/os-instance-actions")["instanceActions"]
    assert history[0]["action"] == "rescue"
    assert "while it is in vm_state rescued" in demo.refused(
        409, "POST", f"/servers/{server['id']}/action", {"rescue": None}
    )
    act(demo, server, "unrescue", status=202, until="ACTIVE")


def test_without_a_password_one_is_made(demo: ComputeClient, server: dict[str, Any]) -> None:
    assert len(act(demo, server, "rescue", status=200)["adminPass"]) == 12
    wait_for_status(demo, server, "RESCUE")


def test_a_rescued_server_can_be_deleted(demo: ComputeClient) -> None:
    server = boot_bare(demo)
    act(demo, server, "rescue", status=200, until="RESCUE")
    delete(demo, server["id"])


def test_an_unusable_image_is_refused_and_the_server_is_as_before(demo: ComputeClient, server: dict[str, Any]) -> None:
    path, unknown = f"/servers/{server['id']}/action", ids.new_uuid()
    assert f"image {unknown} could not be found" in demo.refused(
        400, "POST", path, {"rescue": {"rescue_image_ref": unknown}}
    )
    empty = demo.ok("POST", "/images", {"name": "empty"}, service=IMAGE)["id"]
    assert "is queued, not active" in demo.refused(400, "POST", path, {"rescue": {"rescue_image_ref": empty}})
    demo.ok("DELETE", f"/images/{empty}", service=IMAGE)
    wait_for_status(demo, server, "ACTIVE")


def test_an_emulated_tpm_cannot_be_rescued(demo: ComputeClient, admin: ComputeClient) -> None:
    flavor = {"flavor": {"name": "tpm", "ram": 64, "vcpus": 1, "disk": 1, "id": "tpm"}}
    admin.ok("POST", "/flavors", flavor)
    admin.ok("POST", "/flavors/tpm/os-extra_specs", {"extra_specs": {"hw:tpm_version": "2.0"}})
    server = boot_bare(demo, flavorRef="tpm")
    refusal = demo.refused(400, "POST", f"/servers/{server['id']}/action", {"rescue": None})
    assert "not supported for instance" in refusal
    assert "TPM" in refusal
    delete(demo, server["id"])
    admin.ok("DELETE", "/flavors/tpm")


def test_a_server_on_a_volume_needs_a_new_microversion_and_an_image_for_it(demo: ComputeClient) -> None:
    image = demo.get("/images", service=IMAGE)["images"][0]["id"]
    disk = root_volume(image)
    server = boot_bare(demo, imageRef="", block_device_mapping_v2=[disk])
    path = f"/servers/{server['id']}/action"
    with_image = {"rescue": {"rescue_image_ref": image}}
    assert "root disk is a volume" in demo.refused(400, "POST", path, with_image)
    assert "root disk is a volume" in demo.at("2.87").refused(400, "POST", path, with_image)
    fit = {"name": "rescue", "disk_format": "raw", "container_format": "bare"}
    fit |= {"hw_rescue_device": "disk", "hw_rescue_bus": "virtio"}
    made = demo.ok("POST", "/images", fit, service=IMAGE)["id"]
    sent = {"X-Auth-Token": demo.token, "Content-Type": "application/octet-stream"}
    assert demo.transport.send("PUT", f"http://cloud{IMAGE}/images/{made}/file", sent, b"rescue")[0] == 204
    demo.at("2.87").ok("POST", path, {"rescue": {"rescue_image_ref": made}})
    wait_for_status(demo, server, "RESCUE")
    delete(demo, server["id"])
    demo.ok("DELETE", f"/images/{made}", service=IMAGE)
