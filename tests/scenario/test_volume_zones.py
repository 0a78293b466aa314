"""`[cinder] cross_az_attach = false`: servers have only volumes of their own availability zone."""

from __future__ import annotations

from pathlib import Path

from tests.databases import CloudDatabases
from tests.support.cloud import start_cloud
from tests.support.resources import boot, create_aggregate, image, volume, wait_for_volume_status

ELSEWHERE = "the server is in east, the volume in nova"


def test_servers_and_volumes_stay_in_one_zone(tmp_path: Path, cloud_databases: CloudDatabases) -> None:
    with start_cloud(tmp_path / "state", cloud_databases, config="[cinder]\ncross_az_attach = false\n") as here:
        admin, demo = here.admin.at("2.96"), here.demo.at("2.96")
        create_aggregate(admin, "east", "sim-0001", availability_zone="east")
        disk = volume(demo, imageRef=image(demo))
        first = {"uuid": disk, "source_type": "volume", "destination_type": "volume", "boot_index": 0}
        wanted = {"name": "s", "flavorRef": "42", "networks": "none", "block_device_mapping_v2": [first]}

        assert ELSEWHERE in demo.refused(400, "POST", "/servers", {"server": wanted | {"availability_zone": "east"}})
        server = boot(demo, networks="none", availability_zone="east")["id"]
        body = {"volumeAttachment": {"volumeId": disk}}
        assert ELSEWHERE in demo.refused(400, "POST", f"/servers/{server}/os-volume_attachments", body)

        boot(demo, **wanted, availability_zone="nova")
        wait_for_volume_status(demo, disk, "in-use")
