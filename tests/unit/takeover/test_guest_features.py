"""Ephemeral disks and TPMs, which Nova and Kilonova store differently."""

import pytest

from kilonova.bus.guest import Disk
from kilonova.takeover.comparing import differences
from kilonova.takeover.formats import guest_features
from kilonova.virt.libvirt.storage import disks
from tests.unit.virt.libvirt.sample_domains import guest

SERVER = {"deleted": False, "host": "host", "ephemeral_gb": 2, "default_ephemeral_device": "/dev/vdb"}
SERVER |= {"flavor": {}, "system_metadata": {}}


def blank(device):
    return {
        "source_type": "blank",
        "destination_type": "local",
        "guest_format": None,
        "device_name": device,
        "file_name": None,
    }


@pytest.mark.slow
def test_the_disk_that_a_resize_has_added_has_a_mapping_only_in_kilonova(nova, kilonova, new_nova):
    server = nova.find("shutoff")
    change = "UPDATE instances SET ephemeral_gb = 2, default_ephemeral_device = '/dev/vdz' WHERE uuid = :id"
    nova.sql("nova", change, id=server)
    kilonova.copy(nova)
    added = "SELECT device_name, volume_size, file_name FROM block_device_mapping WHERE file_name IS NOT NULL"
    assert kilonova.sql("cell1", added) == [("/dev/vdz", 2, "disk.local")]
    kilonova.export(new_nova, "--force")
    for statement in (
        "SELECT device_name FROM block_device_mapping WHERE instance_uuid = :id AND deleted = 0",
        "SELECT ephemeral_gb, default_ephemeral_device FROM instances WHERE uuid = :id",
    ):
        assert new_nova.sql("nova", statement, id=server) == nova.sql("nova", statement, id=server)


def test_only_a_missing_mtu_of_nova_is_expected_in_the_network_data():
    found = (differences.Difference("server", "network_data.json.links.mtu", nova, 1450) for nova in (None, 1500))
    assert [differences.explain(difference) is None for difference in found] == [False, True]


@pytest.mark.parametrize("change", [{"host": None}, {"ephemeral_gb": 0}, {"default_ephemeral_device": "/dev/vda"}])
def test_no_mapping_is_added_for_a_disk_that_the_guest_lacks(change):
    root = {"source_type": "image", "destination_type": "local", "device_name": "/dev/vda"}
    assert guest_features.name_ephemeral_disks(SERVER | change, [root]) == [root]


def test_ephemeral_disks_keep_their_files_if_nova_has_numbered_them_in_another_order():
    rows = guest_features.name_ephemeral_disks(SERVER, [blank("/dev/vdc"), blank("/dev/vdb")])
    spec = guest({}, disks=tuple(Disk("blank", row["device_name"], size=1, file_name=row["file_name"]) for row in rows))
    assert [disks.get_file_name(spec, disk) for disk in spec.disks] == ["disk.eph0", "disk.eph1"]


@pytest.mark.parametrize(("devices", "size"), [([], 0), ([blank("/dev/vdb")], 2)])
def test_nova_expects_no_ephemeral_disk_that_a_resize_under_kilonova_has_not_added(devices, size):
    assert guest_features.convert_for_nova(SERVER, devices) == (SERVER | {"ephemeral_gb": size}, devices)


@pytest.mark.parametrize("properties", [{}, {"image_hw_tpm_version": "2.0"}])
def test_the_key_of_a_tpm_is_exported_only_with_the_tpm(properties):
    server, _ = guest_features.convert_for_nova(
        SERVER | {"system_metadata": properties | {"vtpm_secret_uuid": "a"}}, []
    )
    assert ("vtpm_secret_uuid" in server["system_metadata"]) == bool(properties)
