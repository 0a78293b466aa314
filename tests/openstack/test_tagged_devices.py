"""The addresses of tagged devices in a guest's metadata are those at which its kernel finds them."""

import json

import pytest


@pytest.mark.parametrize("config_drive", [False, True], ids=["service", "config drive"])
def test_a_guest_finds_its_tagged_devices_by_their_addresses(project, config_drive):
    root = {"source_type": "image", "destination_type": "local", "uuid": project.tiny, "boot_index": 0}
    volume = {"source_type": "volume", "destination_type": "volume", "uuid": project.new_volume(), "tag": "data"}
    server = project.boot(
        networks=[{"uuid": project.network, "tag": "front"}],
        block_device_mapping_v2=[root, volume],
        config_drive=config_drive,
    )
    nic, disk = json.loads(server.run("cat /run/meta_data.json"))["devices"]

    assert (nic["tags"], nic["bus"], disk["tags"], disk["bus"]) == (["front"], "pci", ["data"], "pci")
    assert server.run(f"cat /sys/bus/pci/devices/{nic['address']}/virtio*/net/*/address") == nic["mac"]
    assert server.run(f"cat /sys/bus/pci/devices/{disk['address']}/virtio*/block/*/serial") == volume["uuid"][:20]
