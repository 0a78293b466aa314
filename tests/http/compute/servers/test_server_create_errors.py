"""Invalid server create requests, in the order of validation, with the status code that Nova returns."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE, NETWORK, image

UNKNOWN = "0e4f9a52-7b3c-4f0e-8a11-5d2f9c7b6a10"
PORT, FIXED = {"port": "{port}"}, {"uuid": "{private}", "fixed_ip": "{free}"}
DISK = {"source_type": "image", "destination_type": "volume", "uuid": "{image}", "volume_size": 1, "boot_index": 0}

Values = dict[str, Any]

REFUSED: tuple[tuple[str, str, int, Values], ...] = (
    ("demo", "2.37", 400, {"min_count": 3, "max_count": 2}),
    ("demo", "2.37", 400, {"availability_zone": "nova:host:node:more"}),
    ("demo", "2.37", 403, {"availability_zone": "nova:sim-0001"}),
    ("demo", "2.74", 403, {"host": "sim-0001"}),
    ("admin", "2.74", 400, {"host": "sim-0001", "availability_zone": "nova:sim-0001"}),
    ("admin", "2.74", 400, {"host": "nowhere"}),
    ("admin", "2.74", 400, {"hypervisor_hostname": "nowhere"}),
    ("admin", "2.74", 400, {"host": "sim-0001", "hypervisor_hostname": "sim-0002"}),
    ("demo", "2.37", 400, {"block_device_mapping": [{"volume_id": UNKNOWN}], "block_device_mapping_v2": [DISK]}),
    ("demo", "2.37", 400, {"block_device_mapping_v2": [{"source_type": "blank", "uuid": UNKNOWN}]}),
    ("demo", "2.37", 400, {"block_device_mapping_v2": [{"source_type": "volume"}]}),
    ("demo", "2.37", 400, {"imageRef": "", "block_device_mapping_v2": [DISK | {"destination_type": "local"}]}),
    ("demo", "2.37", 400, {"imageRef": "", "block_device_mapping_v2": [DISK | {"boot_index": 1}]}),
    ("demo", "2.67", 400, {"imageRef": "", "block_device_mapping_v2": [DISK | {"volume_type": "none-such"}]}),
    (
        "demo",
        "2.67",
        400,
        {"block_device_mapping_v2": [{"source_type": "blank", "volume_type": "x", "volume_size": 1}]},
    ),
    ("demo", "2.37", 400, {"imageRef": "", "block_device_mapping_v2": [DISK | {"volume_size": None}]}),
    ("demo", "2.37", 400, {"imageRef": "", "block_device_mapping_v2": [DISK | {"uuid": UNKNOWN}]}),
    ("demo", "2.37", 400, {"block_device_mapping": [{"volume_id": UNKNOWN, "device_name": "vdb"}]}),
    ("demo", "2.37", 400, {"imageRef": ""}),
    ("demo", "2.37", 400, {"imageRef": None}),
    ("demo", "2.36", 400, {"networks": [{"uuid": "no-uuid"}]}),
    ("demo", "2.37", 400, {"networks": [{}]}),
    ("demo", "2.37", 400, {"networks": [PORT, PORT]}),
    ("demo", "2.37", 400, {"networks": [PORT | {"fixed_ip": "{free}"}]}),
    ("demo", "2.37", 400, {"flavorRef": "none-such"}),
    ("demo", "2.37", 400, {"networks": [PORT], "max_count": 2}),
    ("demo", "2.37", 400, {"networks": [FIXED], "max_count": 2}),
    ("demo", "2.90", 400, {"hostname": "web", "max_count": 2}),
    ("demo", "2.37", 400, {"availability_zone": "nowhere"}),
    ("demo", "2.37", 400, {"imageRef": UNKNOWN}),
    ("demo", "2.37", 400, {"imageRef": "{queued}"}),
    ("admin", "2.63", 400, {"imageRef": "", "trusted_image_certificates": ["c"], "block_device_mapping_v2": [DISK]}),
    ("demo", "2.37", 400, {"security_groups": [{"name": "none-such"}]}),
    ("demo", "2.37", 409, {"security_groups": [{"name": "twice"}]}),
    ("demo", "2.37", 400, {"networks": [{"uuid": UNKNOWN}]}),
    ("demo", "2.37", 400, {"networks": [{"port": UNKNOWN}]}),
    ("demo", "2.37", 400, {"networks": [{"uuid": "{private}", "fixed_ip": "192.0.2.7"}]}),
    ("demo", "2.37", 400, {"networks": [{"uuid": "{empty}"}]}),
    ("demo", "2.37", 409, {"networks": [{"port": "{taken}"}]}),
    ("demo", "2.37", 403, {"networks": [{"uuid": "{public}"}]}),
    ("demo", "2.37", 400, {"key_name": "none-such"}),
    ("demo", "2.37", 400, {"user_data": "abc"}),
    ("demo", "2.37", 400, {"config_drive": "perhaps"}),
    ("demo", "2.37", 400, {"imageRef": "{large}"}),
    ("demo", "2.37", 400, {"imageRef": "{hungry}"}),
    ("demo", "2.37", 403, {"flavorRef": "diskless"}),
    ("demo", "2.37", 403, {"min_count": 1000}),
)
"""Account, microversion, expected status, and the fields added to a valid request."""


@pytest.fixture(scope="module")
def made(demo: ComputeClient, admin: ComputeClient) -> Iterator[dict[str, str]]:
    """Ids of resources that the requests name."""

    def new(service: str, path: str, values: Values, client: ComputeClient = demo) -> str:
        kind = path.rstrip("s").replace("-", "_")
        answer = client.ok("POST", f"/{path}", values if service == IMAGE else {kind: values}, service=service)
        return str((answer if service == IMAGE else answer[kind])["id"])

    def network(name: str) -> str:
        return str(demo.get(f"/networks?name={name}", service=NETWORK)["networks"][0]["id"])

    bare = {"disk_format": "raw", "container_format": "bare"}
    private = network("private")
    ids = {
        "image": image(demo),
        "queued": new(IMAGE, "images", {"name": "queued"}),
        "large": new(IMAGE, "images", bare | {"name": "large", "min_disk": 999}),
        "hungry": new(IMAGE, "images", bare | {"name": "hungry", "min_ram": 999999}),
        "private": private,
        "public": network("public"),
        "empty": new(NETWORK, "networks", {"name": "empty"}),
        "port": new(NETWORK, "ports", {"network_id": private}),
        "taken": new(NETWORK, "ports", {"network_id": private, "device_id": UNKNOWN}),
        "free": "127.100.0.200",
    }
    for name in "large", "hungry":
        headers = {"X-Auth-Token": demo.token, "Content-Type": "application/octet-stream"}
        demo.transport.send("PUT", f"http://127.0.0.1:8774{IMAGE}/images/{ids[name]}/file", headers, b"")
    groups = [new(NETWORK, "security-groups", {"name": "twice"}) for _ in range(2)]
    flavor = {"name": "diskless", "id": "diskless", "ram": 64, "vcpus": 1, "disk": 0}
    admin.ok("POST", "/flavors", {"flavor": flavor})
    yield ids
    admin.ok("DELETE", "/flavors/diskless")
    for group in groups:
        demo.ok("DELETE", f"/security-groups/{group}", service=NETWORK)
    for port in "port", "taken":
        demo.ok("DELETE", f"/ports/{ids[port]}", service=NETWORK)
    demo.ok("DELETE", f"/networks/{ids['empty']}", service=NETWORK)
    for name in "queued", "large", "hungry":
        demo.ok("DELETE", f"/images/{ids[name]}", service=IMAGE)


def substitute_ids(value: Any, ids: dict[str, str]) -> Any:
    """Return the value with each `{name}` placeholder replaced by its ID."""
    if isinstance(value, dict):
        return {key: substitute_ids(inner, ids) for key, inner in value.items() if inner is not None}
    if isinstance(value, list):
        return [substitute_ids(inner, ids) for inner in value]
    return value.format_map(ids) if isinstance(value, str) else value


@pytest.mark.parametrize(("who", "version", "status", "values"), REFUSED, ids=str)
def test_a_server_is_refused(
    request: pytest.FixtureRequest, made: dict[str, str], who: str, version: str, status: int, values: Values
) -> None:
    client: ComputeClient = request.getfixturevalue(who).at(version)
    usual = {"name": "refused", "flavorRef": "42", "imageRef": "{image}"}
    usual |= {"networks": "none"} if version != "2.36" else {}
    said = client.refused(status, "POST", "/servers", {"server": substitute_ids(usual | values, made)})
    assert "Additional properties" not in said


def test_a_group_must_be_there(demo: ComputeClient) -> None:
    server = {"name": "refused", "flavorRef": "42", "imageRef": image(demo), "networks": "none"}
    body = {"server": server, "os:scheduler_hints": {"group": UNKNOWN}}
    assert UNKNOWN in demo.at("2.37").refused(400, "POST", "/servers", body)


def test_the_error_names_the_disk_that_is_too_small(demo: ComputeClient, made: dict[str, str]) -> None:
    client, server = demo.at("2.37"), {"name": "refused", "flavorRef": "1", "networks": "none"}
    local = server | {"imageRef": made["large"]}
    assert "Flavor's disk is too small" in client.refused(400, "POST", "/servers", {"server": local})
    on_volume = server | {"block_device_mapping_v2": [DISK | {"uuid": made["large"]}]}
    assert "The root volume is too small" in client.refused(400, "POST", "/servers", {"server": on_volume})
