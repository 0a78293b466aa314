"""The API validates the properties of an image wherever it enters, and never those that a server has stored."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from kilonova.core.scheduling.request_spec import ImageSpec
from kilonova.core.server import STRICT_HARDWARE
from kilonova.db.queries import build_requests, servers
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE, VOLUME, act, boot_bare, delete, image, upload_image, volume, wait_for_status

pytestmark = pytest.mark.slow(sample=2)
WORDS = "hw_disk_bus is 'virtio-scsi'; it must be one of virtio, scsi"


def refuse_create(client: ComputeClient, **values: Any) -> str:
    server = {"name": "s", "flavorRef": "42", "networks": "none"} | values
    return client.at("2.37").refused(400, "POST", "/servers", {"server": server})


def create_flavor(admin: ComputeClient, specs: dict[str, str]) -> str:
    flavor = {"name": f"specs-{len(admin.get('/flavors')['flavors'])}", "ram": 512, "vcpus": 2, "disk": 1}
    made = admin.ok("POST", "/flavors", {"flavor": flavor})["flavor"]["id"]
    admin.ok("POST", f"/flavors/{made}/os-extra_specs", {"extra_specs": specs})
    return str(made)


@pytest.fixture(scope="module")
def invalid(demo: ComputeClient) -> str:
    return upload_image(demo, hw_disk_bus="virtio-scsi")


def test_create_refuses_an_invalid_root_image_but_not_one_for_a_data_volume(demo: ComputeClient, invalid: str) -> None:
    assert WORDS in refuse_create(demo, imageRef=invalid)
    device = {"source_type": "image", "destination_type": "volume", "uuid": invalid, "volume_size": 1}
    assert WORDS in refuse_create(demo, block_device_mapping_v2=[device | {"boot_index": 0}])
    root = {"source_type": "image", "destination_type": "local", "uuid": image(demo), "boot_index": 0}
    made = boot_bare(demo, imageRef=image(demo), block_device_mapping_v2=[root, device])
    assert made["status"] == "ACTIVE"
    delete(demo, made["id"])


@pytest.mark.parametrize(("name", "value"), [("os_type", "plan9"), ("min_ram", "1G"), ("min_disk", "9" * 30)])
def test_create_refuses_invalid_image_metadata_of_a_root_volume(demo: ComputeClient, name: str, value: str) -> None:
    disk = volume(demo, imageRef=image(demo))
    demo.ok("POST", f"/volumes/{disk}/action", {"os-set_image_metadata": {"metadata": {name: value}}}, service=VOLUME)
    device = {"source_type": "volume", "destination_type": "volume", "uuid": disk, "boot_index": 0}
    assert f"{name} is '{value}'" in refuse_create(demo, block_device_mapping_v2=[device])


def test_rebuild_and_rescue_refuse_an_invalid_image(demo: ComputeClient, invalid: str) -> None:
    server = boot_bare(demo, imageRef=image(demo))
    for body in ({"rebuild": {"imageRef": invalid}}, {"rescue": {"rescue_image_ref": invalid}}):
        assert WORDS in demo.refused(400, "POST", f"/servers/{server['id']}/action", body)
    delete(demo, server["id"])


@pytest.mark.parametrize("name", ["block_device_mapping", "mappings"])
def test_deeply_nested_json_in_a_property_is_refused(demo: ComputeClient, name: str) -> None:
    nested = upload_image(demo, bdm_v2="true", **{name: "[" * 20000 + "]" * 20000})
    assert f"{name} cannot be read" in refuse_create(demo, imageRef=nested)


@pytest.mark.parametrize(("field", "value"), [("device_type", "dvd"), ("disk_bus", "nvme")])
def test_an_unknown_device_type_or_bus_is_refused(demo: ComputeClient, field: str, value: str) -> None:
    device = {"source_type": "blank", "destination_type": "volume", "volume_size": 1, field: value}
    assert f"'{value}' is unknown" in refuse_create(demo, imageRef=image(demo), block_device_mapping_v2=[device])


def test_a_device_name_that_is_too_long_with_its_prefix_is_refused(demo: ComputeClient) -> None:
    old = {"virtual_name": "ephemeral0", "volume_size": 1, "device_name": "a" * 251}
    assert "more than 255" in refuse_create(demo, imageRef=image(demo), block_device_mapping=[old])


@pytest.mark.parametrize(
    ("specs", "properties", "words"),
    [
        ({"hw:serial_port_count": "two"}, {"hw_serial_port_count": "1"}, "hw:serial_port_count is 'two'"),
        ({"hw:serial_port_count": "1"}, {"hw_serial_port_count": "2"}, "above the flavor's limit of 1"),
        ({"hw:cpu_max_sockets": "1"}, {"hw_cpu_sockets": "2"}, "above the limit of 1 sockets"),
        ({"hw:vif_multiqueue_enabled": "true"}, {"hw_vif_multiqueue_enabled": "false"}, "must be equal"),
        ({"hw:pmu": "true"}, {"hw_locked_memory": "True"}, "needs a page size"),
    ],
)
def test_create_refuses_a_flavor_that_does_not_suit_the_image(
    demo: ComputeClient, admin: ComputeClient, specs: dict[str, str], properties: dict[str, str], words: str
) -> None:
    assert words in refuse_create(
        demo, imageRef=upload_image(demo, **properties), flavorRef=create_flavor(admin, specs)
    )


def test_resize_refuses_a_flavor_that_does_not_suit_the_image(demo: ComputeClient, admin: ComputeClient) -> None:
    server = boot_bare(demo, imageRef=upload_image(demo, hw_cpu_sockets="2"))
    body = {"resize": {"flavorRef": create_flavor(admin, {"hw:cpu_max_sockets": "1"})}}
    assert "above the limit of 1 sockets" in demo.refused(400, "POST", f"/servers/{server['id']}/action", body)
    delete(demo, server["id"])


def test_a_stored_server_with_invalid_properties_takes_every_action(
    demo: ComputeClient, admin: ComputeClient, cell: Database, state_dir: Path
) -> None:
    own = upload_image(demo)
    server = boot_bare(demo, imageRef=own)
    stored = {"hw_disk_bus": "virtio-scsi", "hw_serial_port_count": "many", "hw_cpu_sockets": "abc", "os_type": "plan9"}
    changes = [{"op": "add", "path": f"/{name}", "value": value} for name, value in stored.items()]
    demo.ok(
        "PATCH", f"/images/{own}", changes, service=IMAGE, Content_Type="application/openstack-images-v2.1-json-patch"
    )
    with cell.write() as connection:
        metadata = servers.read(connection, server["id"]).system_metadata
        del metadata[STRICT_HARDWARE]
        metadata |= {f"image_{name}": value for name, value in stored.items()}
        servers.update(connection, server["id"], {"system_metadata": metadata})
    api = Database(f"sqlite:///{state_dir}/databases/api.db")
    with api.write() as connection:
        build_requests.update_spec(connection, server["id"], image=ImageSpec(own, properties=stored))
    api.dispose()
    for name, body, status in (
        ("reboot", {"type": "HARD"}, "ACTIVE"),
        ("rescue", None, "RESCUE"),
        ("unrescue", None, "ACTIVE"),
        ("resize", {"flavorRef": create_flavor(admin, {"hw:serial_port_count": "2"})}, "VERIFY_RESIZE"),
        ("revertResize", None, "ACTIVE"),
        ("shelve", None, "SHELVED_OFFLOADED"),
        ("unshelve", None, "ACTIVE"),
    ):
        act(demo, server, name, body, status=None)
        wait_for_status(demo, server, status)
    delete(demo, server["id"])
