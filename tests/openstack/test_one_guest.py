"""A smoke test: one guest whose boot uses each of the real OpenStack services."""

from base64 import b64encode

from tests.openstack.leftovers import differences
from tests.openstack.project import NEW_VOLUME


def test_a_member_boots_with_a_new_volume_and_user_data_writes_to_it(project):
    script = b"#!/bin/sh\necho from-user-data | dd of=/dev/vdb conv=fsync\n"
    image = {"source_type": "image", "destination_type": "local", "uuid": project.tiny, "boot_index": 0}
    disks = [image, {"source_type": "blank"} | NEW_VOLUME]
    server = project.boot(user_data=b64encode(script).decode(), block_device_mapping_v2=disks)

    (volume,) = server.volumes
    assert project.volume(volume)["name"] == f"{server.id}-blank-vol"
    assert server.read(server.disk_of(volume)) == "from-user-data"
    assert differences(project) == []
