"""Rebuild, as a user sees it: a new root disk, and new attributes with it."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.core import ids
from tests.support.compute_client import ComputeClient
from tests.support.resources import (
    IMAGE,
    act,
    boot_bare,
    console,
    delete,
    root_volume,
    upload_image,
    wait_for_latest_action,
    wait_for_status,
)

pytestmark = pytest.mark.slow(sample=4)
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"


@pytest.fixture
def other(demo: ComputeClient) -> Iterator[str]:
    """Another image than that of the test's server."""
    made = upload_image(demo, os_type="linux")
    yield made
    demo.ok("DELETE", f"/images/{made}", service=IMAGE)


@pytest.mark.also_with_threads
def test_a_server_gets_a_new_root_disk_from_another_image(
    demo: ComputeClient, server: dict[str, Any], other: str
) -> None:
    act(demo, server, "reboot", {"type": "HARD"}, status=202, until="ACTIVE")
    assert "boot 2 at" in console(demo, server)
    answer = act(demo, server, "rebuild", {"imageRef": other, "name": "new"}, status=202)["server"]
    assert (answer["status"], answer["image"]["id"], answer["name"]) == ("REBUILD", other, "new")
    assert len(answer["adminPass"]) == 12
    shown = wait_for_status(demo, server, "ACTIVE")
    assert (shown["image"]["id"], shown["name"], shown["id"]) == (other, "new", server["id"])
    assert "boot 1 at" in console(demo, server), "the disk is not a new one"
    assert demo.at("2.98").get(f"/servers/{server['id']}")["server"]["image"]["properties"]["os_type"] == "linux"
    assert wait_for_latest_action(demo, server) == (
        "rebuild",
        [("compute_rebuild_instance", "Success"), ("rebuild_server", "Success")],
    )


def test_a_stopped_server_is_stopped_afterwards(demo: ComputeClient, server: dict[str, Any]) -> None:
    act(demo, server, "os-stop", status=202, until="SHUTOFF")
    act(demo, server, "rebuild", {"imageRef": server["image"]["id"]}, status=202)
    assert wait_for_status(demo, server, "SHUTOFF")["OS-EXT-STS:power_state"] == 4
    act(demo, server, "os-start", status=202, until="ACTIVE")


def test_a_server_in_error_is_active_afterwards(
    demo: ComputeClient, admin: ComputeClient, server: dict[str, Any]
) -> None:
    act(admin, server, "os-resetState", {"state": "error"}, status=202)
    act(demo, server, "rebuild", {"imageRef": server["image"]["id"]}, status=202, until="ACTIVE")


def test_every_attribute_changes_in_its_version(demo: ComputeClient, server: dict[str, Any]) -> None:
    key = f"key-{server['id']}"
    demo.ok("POST", "/os-keypairs", {"keypair": {"name": key, "public_key": KEY}})
    script = base64.b64encode(b"#!/bin/sh").decode()
    asked = {
        "imageRef": server["image"]["id"],
        "name": "web",
        "adminPass": "secret",
        "metadata": {"colour": "blue"},
        "preserve_ephemeral": True,
        "OS-DCF:diskConfig": "MANUAL",
        "accessIPv4": "192.0.2.1",
        "accessIPv6": "2001:db8::1",
        "description": "a web server",
        "key_name": key,
        "user_data": script,
        "hostname": "web.example.org",
    }
    answer = act(demo.at("2.94"), server, "rebuild", asked, status=202)["server"]
    assert (answer["adminPass"], answer["user_data"], answer["key_name"]) == ("secret", script, key)
    wait_for_status(demo, server, "ACTIVE")
    shown = demo.at("2.94").get(f"/servers/{server['id']}")["server"]
    assert {name: shown[name] for name in ("name", "metadata", "description", "key_name", "accessIPv4")} == {
        "name": "web",
        "metadata": {"colour": "blue"},
        "description": "a web server",
        "key_name": key,
        "accessIPv4": "192.0.2.1",
    }
    assert (shown["OS-DCF:diskConfig"], shown["OS-EXT-SRV-ATTR:hostname"]) == ("MANUAL", "web.example.org")
    asked = {"imageRef": server["image"]["id"], "key_name": None, "user_data": None}
    answer = act(demo.at("2.57"), server, "rebuild", asked, status=202)["server"]
    assert (answer["key_name"], answer["user_data"], answer["description"]) == (None, None, "a web server")
    wait_for_status(demo, server, "ACTIVE")
    demo.ok("DELETE", f"/os-keypairs/{key}")


@pytest.mark.parametrize(
    ("version", "name", "value"),
    [
        ("2.18", "description", "d"),
        ("2.53", "key_name", None),
        ("2.56", "user_data", None),
        ("2.57", "personality", []),
        ("2.62", "trusted_image_certificates", None),
        ("2.89", "hostname", "web"),
        ("2.93", "hostname", "web.example.org"),
    ],
)
def test_an_attribute_is_unknown_in_other_versions(
    demo: ComputeClient, server: dict[str, Any], version: str, name: str, value: Any
) -> None:
    body = {"rebuild": {"imageRef": server["image"]["id"], name: value}}
    demo.at(version).refused(400, "POST", f"/servers/{server['id']}/action", body)


@pytest.mark.parametrize(
    ("status", "values", "message"),
    [
        (400, {"imageRef": ids.new_uuid()}, "could not be found"),
        (400, {"imageRef": {"min_ram": 4096}}, "memory is too small"),
        (400, {"imageRef": {"min_disk": 4096}}, "disk is too small"),
        (400, {"imageRef": {"hw_numa_nodes": "1"}}, "another NUMA topology"),
        (400, {"imageRef": {"auto_disk_config": "disabled"}, "OS-DCF:diskConfig": "AUTO"}, "disabled"),
        (400, {"key_name": "none-such"}, "Invalid key_name"),
        (403, {"metadata": {str(number): "" for number in range(129)}}, "metadata items"),
        (403, {"personality": [{"path": str(number), "contents": ""} for number in range(6)]}, "injected files"),
    ],
)
def test_what_does_not_fit_is_refused_and_changes_nothing(
    demo: ComputeClient, server: dict[str, Any], status: int, values: dict[str, Any], message: str
) -> None:
    asked = {"imageRef": server["image"]["id"], "name": "never"} | values
    made = upload_image(demo, **asked["imageRef"]) if isinstance(asked["imageRef"], dict) else None
    version = "2.54" if "key_name" in values else "2.1"
    body = {"rebuild": asked | ({} if made is None else {"imageRef": made})}
    assert message in demo.at(version).refused(status, "POST", f"/servers/{server['id']}/action", body)
    shown = demo.get(f"/servers/{server['id']}")["server"]
    assert (shown["status"], shown["name"]) == ("ACTIVE", server["name"])
    if made is not None:
        demo.ok("DELETE", f"/images/{made}", service=IMAGE)


def test_an_image_that_the_host_cannot_run_leads_to_an_error_and_the_old_disk_stays(
    demo: ComputeClient, server: dict[str, Any]
) -> None:
    made = upload_image(demo, hw_architecture="aarch64")
    act(demo, server, "rebuild", {"imageRef": made}, status=202)
    shown = wait_for_status(demo, server, "ERROR")
    assert "does not accept the image" in shown["fault"]["message"]
    assert shown["image"]["id"] == server["image"]["id"]
    act(demo, server, "reboot", {"type": "HARD"}, status=202, until="ACTIVE")
    assert "boot 2 at" in console(demo, server)
    demo.ok("DELETE", f"/images/{made}", service=IMAGE)


def test_a_trait_that_the_host_does_not_have_is_refused_as_well(demo: ComputeClient, server: dict[str, Any]) -> None:
    made = upload_image(demo, **{"trait:HW_GPU_API_VULKAN": "required"})
    act(demo, server, "rebuild", {"imageRef": made}, status=202)
    assert "HW_GPU_API_VULKAN" in wait_for_status(demo, server, "ERROR")["fault"]["message"]
    demo.ok("DELETE", f"/images/{made}", service=IMAGE)


def test_a_server_on_a_volume_gets_another_image_from_2_93_on(demo: ComputeClient, other: str) -> None:
    image = next(one["id"] for one in demo.get("/images", service=IMAGE)["images"] if one["id"] != other)
    disk = root_volume(image)
    server = boot_bare(demo, imageRef="", block_device_mapping_v2=[disk])
    path = f"/servers/{server['id']}/action"
    refusal = demo.at("2.92").refused(400, "POST", path, {"rebuild": {"imageRef": other}})
    assert "volumes get another image from microversion 2.93 on" in refusal
    act(demo, server, "rebuild", {"imageRef": image}, status=202)
    assert wait_for_status(demo, server, "ACTIVE")["image"] == ""
    volume = server["os-extended-volumes:volumes_attached"][0]["id"]
    answer = act(demo.at("2.93"), server, "rebuild", {"imageRef": other}, status=202)["server"]
    assert (answer["status"], answer["image"]) == ("REBUILD", "")
    assert wait_for_status(demo, server, "ACTIVE")["image"] == ""
    shown = demo.get(f"/v3/{demo.project}/volumes/{volume}", service="/volume")["volume"]
    assert (shown["status"], shown["volume_image_metadata"]["image_id"]) == ("in-use", other)
    assert wait_for_latest_action(demo, server) == (
        "rebuild",
        [("compute_rebuild_instance", "Success"), ("rebuild_server", "Success")],
    )
    delete(demo, server["id"])
