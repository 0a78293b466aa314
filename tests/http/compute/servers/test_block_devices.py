"""Block devices of new servers, as defined by the request, the image and the flavor."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import (
    IMAGE,
    VOLUME,
    boot_bare,
    delete,
    image,
    root_disk,
    upload_image,
    volume,
    volume_gone,
    wait_for_volume_status,
)

pytestmark = pytest.mark.slow(sample=2)
GIB, MIB = 1024**3, 1024**2


@pytest.fixture(scope="module")
def roomy(admin: ComputeClient) -> Iterator[str]:
    """A flavor with a root disk of 2 GiB, 5 GiB of ephemeral disk and 64 MiB of swap."""
    body = {"name": "roomy", "ram": 64, "vcpus": 1, "disk": 2, "swap": 64, "OS-FLV-EXT-DATA:ephemeral": 5}
    made = admin.ok("POST", "/flavors", {"flavor": body})["flavor"]["id"]
    yield made
    admin.ok("DELETE", f"/flavors/{made}", status=202)


@pytest.fixture
def snapshot(demo: ComputeClient) -> Iterator[str]:
    """A snapshot of a bootable volume of 1 GiB."""
    disk = volume(demo, imageRef=image(demo))
    body = {"snapshot": {"volume_id": disk, "name": "snap"}}
    made = demo.ok("POST", "/snapshots", body, service=VOLUME, status=202)["snapshot"]["id"]
    yield made
    demo.ok("DELETE", f"/snapshots/{made}", service=VOLUME, status=202)
    demo.ok("DELETE", f"/volumes/{disk}?cascade=true", service=VOLUME, status=202)
    volume_gone(demo, disk)


def disks(client: ComputeClient, server: str) -> dict[str, int]:
    """Name and size in bytes of each disk that the guest has found."""
    log = client.ok("POST", f"/servers/{server}/action", {"os-getConsoleOutput": {}})["output"]
    return {name: int(count) * 512 for name, count in re.findall(r"\[(vd\w+)\] (\d+) 512-byte", log)}


def request(client: ComputeClient, **values: Any) -> dict[str, Any]:
    """The body of a request for a server."""
    return {"server": {"name": "s", "flavorRef": "42", "imageRef": image(client)} | values}


def test_a_server_from_the_image_of_a_volume_backed_server_boots_from_a_copy_of_the_volume(
    demo: ComputeClient, snapshot: str
) -> None:
    mapping = {"source_type": "snapshot", "destination_type": "volume", "snapshot_id": snapshot, "boot_index": 0}
    mapping |= {"device_name": "/dev/vda", "volume_size": 1, "delete_on_termination": True, "volume_id": None}
    made = upload_image(
        demo, b"", bdm_v2="True", block_device_mapping=json.dumps([mapping]), root_device_name="/dev/vda"
    )
    listed = root_disk(image(demo)) | {"uuid": made}
    to_volume = listed | {"destination_type": "volume", "volume_size": 1}
    for given, devices in ((made, []), (made, [listed]), ("", [to_volume])):
        server = boot_bare(demo, imageRef=given, block_device_mapping_v2=devices)
        (disk,) = server["os-extended-volumes:volumes_attached"]
        shown = wait_for_volume_status(demo, disk["id"], "in-use")
        assert (shown["snapshot_id"], shown["attachments"][0]["device"]) == (snapshot, "/dev/vda")
        assert server["image"] == "" if not given else server["image"]["id"] == made
        delete(demo, server["id"])
        volume_gone(demo, disk["id"])
    demo.ok("DELETE", f"/images/{made}", service=IMAGE, status=204)


def test_a_snapshot_has_the_needs_of_the_image_that_its_volume_was_made_from(
    demo: ComputeClient, roomy: str, snapshot: str
) -> None:
    volume_id = demo.get(f"/snapshots/{snapshot}", service=VOLUME)["snapshot"]["volume_id"]
    needs = {"metadata": {"min_ram": "100"}}
    demo.ok("POST", f"/volumes/{volume_id}/action", {"os-set_image_metadata": needs}, service=VOLUME)
    first = {"uuid": snapshot, "source_type": "snapshot", "destination_type": "volume", "boot_index": 0}
    body = request(demo, flavorRef=roomy, imageRef="", block_device_mapping_v2=[first])
    assert "memory" in demo.refused(400, "POST", "/servers", body)


def test_guests_have_the_ephemeral_disk_and_the_swap_of_their_flavor(demo: ComputeClient, roomy: str) -> None:
    server = boot_bare(demo, flavorRef=roomy)["id"]
    assert disks(demo, server) == {"vda": 2 * GIB, "vdb": 5 * GIB, "vdc": 64 * MIB}
    delete(demo, server)


def test_the_request_divides_the_ephemeral_disk_and_makes_the_swap_smaller(demo: ComputeClient, roomy: str) -> None:
    blank = {"source_type": "blank", "destination_type": "local", "boot_index": -1}
    wanted = [root_disk(image(demo)), blank | {"volume_size": 4}, blank | {"volume_size": 32, "guest_format": "swap"}]
    server = boot_bare(demo, flavorRef=roomy, block_device_mapping_v2=wanted)["id"]
    assert disks(demo, server) == {"vda": 2 * GIB, "vdb": 4 * GIB, "vdc": 32 * MIB}
    delete(demo, server)


def test_an_image_names_the_devices_of_ephemeral_disk_and_swap(demo: ComputeClient, roomy: str) -> None:
    mappings = [{"virtual": "ami", "device": "vda"}, {"virtual": "swap", "device": "vdb"}]
    mappings += [{"virtual": "ephemeral0", "device": "/dev/vdd"}]
    made = upload_image(demo, b"", mappings=json.dumps(mappings))
    server = boot_bare(demo, flavorRef=roomy, imageRef=made)["id"]
    assert disks(demo, server) == {"vda": 2 * GIB, "vdb": 64 * MIB, "vdd": 5 * GIB}
    delete(demo, server)
    small = boot_bare(demo, imageRef=made)["id"]
    assert set(disks(demo, small)) == {"vda"}
    delete(demo, small)
    demo.ok("DELETE", f"/images/{made}", service=IMAGE, status=204)


def test_the_older_syntax_names_ephemeral_disk_and_swap_too(demo: ComputeClient, roomy: str) -> None:
    wanted = [{"virtual_name": "ephemeral0", "device_name": "vdc"}, {"virtual_name": "swap", "device_name": "vdb"}]
    server = boot_bare(demo, flavorRef=roomy, block_device_mapping=wanted)["id"]
    assert disks(demo, server) == {"vda": 2 * GIB, "vdb": 64 * MIB, "vdc": 5 * GIB}
    delete(demo, server)


def test_a_server_with_an_image_may_have_an_empty_volume_as_its_first_disk(demo: ComputeClient) -> None:
    disk = volume(demo)
    first = {"uuid": disk, "source_type": "volume", "destination_type": "volume", "boot_index": 0}
    server = boot_bare(demo, block_device_mapping_v2=[first])
    assert [row["id"] for row in server["os-extended-volumes:volumes_attached"]] == [disk]
    refusal = demo.refused(400, "DELETE", f"/servers/{server['id']}/os-volume_attachments/{disk}")
    assert "root device" in refusal
    delete(demo, server["id"])
    wait_for_volume_status(demo, disk, "available")
    demo.ok("DELETE", f"/volumes/{disk}", service=VOLUME, status=202)


LOCAL = {"source_type": "blank", "destination_type": "local"}


@pytest.mark.parametrize(
    ("device", "named"),
    [
        (LOCAL | {"volume_size": 6}, "ephemeral"),
        (LOCAL | {"volume_size": 65, "guest_format": "swap"}, "swap"),
        ({"source_type": "blank", "destination_type": "volume", "volume_size": 1, "device_name": "/dev/vda"}, "vda"),
        ({"source_type": "image", "uuid": "nothing", "destination_type": "volume", "volume_size": 1}, "nothing"),
        ({"source_type": "volume", "uuid": "one", "volume_id": "another"}, "volume_id"),
        (LOCAL | {"volume_size": 1, "snapshot_id": "one"}, "snapshot_id"),
        (LOCAL | {"volume_size": 1, "connection_info": '{"driver_volume_type": "iscsi"}'}, "connection_info"),
    ],
)
def test_disks_that_cannot_be_had_are_refused(
    demo: ComputeClient, roomy: str, device: dict[str, Any], named: str
) -> None:
    body = request(demo, flavorRef=roomy, block_device_mapping_v2=[root_disk(image(demo)), device])
    assert named in demo.refused(400, "POST", "/servers", body)


def test_a_mapping_may_repeat_its_uuid_and_have_an_empty_connection_info(demo: ComputeClient) -> None:
    root = root_disk(image(demo))
    server = boot_bare(demo, block_device_mapping_v2=[root | {"image_id": root["uuid"], "connection_info": "{}"}])
    assert set(disks(demo, server["id"])) == {"vda"}
    delete(demo, server["id"])


@pytest.mark.parametrize(
    "properties",
    [
        {"block_device_mapping": "no list"},
        {"block_device_mapping": "[1]", "bdm_v2": "true"},
        {"block_device_mapping": '[{"source_type": "nowhere"}]', "bdm_v2": "true"},
        {"block_device_mapping": '[{"snapshot_id": "nothing", "device_name": "vda"}]'},
        {"block_device_mapping": '[{"source_type": "volume", "volume_id": "detail"}]', "bdm_v2": "true"},
        {"mappings": '{"virtual": "swap"}'},
    ],
)
def test_an_image_with_invalid_block_device_mappings_is_rejected(
    demo: ComputeClient, properties: dict[str, str]
) -> None:
    made = upload_image(demo, b"", **properties)
    assert "lock device mapping" in demo.refused(400, "POST", "/servers", request(demo, imageRef=made))
    demo.ok("DELETE", f"/images/{made}", service=IMAGE, status=204)


def test_an_image_of_an_encrypted_volume_becomes_a_volume_and_no_local_disk(demo: ComputeClient) -> None:
    made = upload_image(demo, b"", cinder_encryption_key_id="8f0b5c1e-7d0a-4a44-8a5e-0d5e0f0e0a01")
    assert "encrypted volume" in demo.refused(400, "POST", "/servers", request(demo, imageRef=made))
    demo.ok("DELETE", f"/images/{made}", service=IMAGE, status=204)


def test_an_image_can_forbid_automatic_disk_configuration(demo: ComputeClient) -> None:
    made = upload_image(demo, b"", auto_disk_config="Disabled")
    body = request(demo, imageRef=made, **{"OS-DCF:diskConfig": "AUTO"})
    assert "diskConfig" in demo.refused(400, "POST", "/servers", body)
    demo.ok("DELETE", f"/images/{made}", service=IMAGE, status=204)
