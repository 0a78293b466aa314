"""Volumes are disks in guests: what one guest writes, another one reads."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.embedded.volumes.volumes import POOLS
from tests.guests.cloud import Guest, GuestCloud, wait_long
from tests.support import resources
from tests.support.resources import IMAGE, VOLUME


class Volume:
    """A new volume of demo, of 1 GB."""

    def __init__(self, cloud: GuestCloud, **values: Any) -> None:
        self.cloud = cloud
        self.id = cloud.demo.ok("POST", "/volumes", {"volume": {"size": 1} | values}, service=VOLUME)["volume"]["id"]
        self.has(status="available")

    def show(self) -> dict[str, Any]:
        return dict(self.cloud.admin.get(f"/volumes/{self.id}", service=VOLUME)["volume"])

    def has(self, **values: Any) -> None:
        wait_long(lambda: values.items() <= self.show().items(), explain=self.show)

    def act(self, action: str, **values: Any) -> Any:
        client = self.cloud.admin if action == "os-migrate_volume" else self.cloud.demo
        headers: dict[str, Any] = {"OpenStack-API-Version": "volume 3.68"}
        return client.ok("POST", f"/volumes/{self.id}/action", {action: values}, service=VOLUME, **headers)

    def attach(self, guest: Guest) -> None:
        """The volume becomes /dev/vdb."""
        before = guest.console().count("added disk vdb")
        path = f"/servers/{guest.id}/os-volume_attachments"
        self.cloud.demo.at("2.60").ok("POST", path, {"volumeAttachment": {"volumeId": self.id}})
        guest.says("added disk vdb", before + 1)
        self.has(status="in-use")

    def detach(self, guest: Guest) -> None:
        before, path = guest.console().count("removed disk vdb"), f"/servers/{guest.id}/os-volume_attachments/{self.id}"
        self.cloud.demo.ok("DELETE", path)
        guest.says("removed disk vdb", before + 1)
        wait_long(lambda: self.cloud.demo.status("GET", path) == 404)

    def snapshot(self) -> str:
        demo, body = self.cloud.demo, {"snapshot": {"volume_id": self.id, "force": True}}
        made: str = demo.ok("POST", "/snapshots", body, service=VOLUME)["snapshot"]["id"]
        wait_long(lambda: demo.get(f"/snapshots/{made}", service=VOLUME)["snapshot"]["status"] == "available")
        return made


def write(guest: Guest, text: str, megabyte: int = 0) -> None:
    guest.run(f"echo {text} | dd of=/dev/vdb bs=1M seek={megabyte} conv=fsync")


def read(guest: Guest, megabyte: int = 0) -> str:
    return guest.run(f"dd if=/dev/vdb bs=1M skip={megabyte} count=1 | head -n 1")


@pytest.fixture(scope="module")
def pair(cloud: GuestCloud) -> list[Guest]:
    return [guest.booted() for guest in [cloud.create("writer"), cloud.create("reader")]]


def test_a_volume_is_written_extended_detached_and_read_in_another_guest(cloud: GuestCloud, pair: list[Guest]) -> None:
    (writer, reader), volume = pair, Volume(cloud)
    volume.attach(writer)
    serial = writer.run(
        "mkfs.ext4 -q /dev/vdb && mount /dev/vdb /mnt && echo kept >/mnt/note && cat /sys/block/vdb/serial"
    )
    assert serial == volume.id[:20]
    volume.act("os-extend", new_size=2)
    writer.says("resized disk vdb")
    write(writer, "beyond the old end", 2000)
    writer.run("umount /mnt")
    volume.detach(writer)

    volume.attach(reader)
    assert reader.run("mount /dev/vdb /mnt && cat /mnt/note && umount /mnt") == "kept"
    assert read(reader, 2000) == "beyond the old end"
    volume.detach(reader)
    cloud.demo.ok("DELETE", f"/volumes/{volume.id}", service=VOLUME)
    wait_long(lambda: not list(cloud.directory.glob(f"volumes/*{volume.id}*")))


@pytest.mark.full
def test_a_volume_in_use_migrates_and_its_snapshot_keeps_the_past(cloud: GuestCloud, pair: list[Guest]) -> None:
    (writer, reader), volume = pair, Volume(cloud)
    volume.attach(writer)
    write(writer, "before the move")
    volume.act("os-migrate_volume", host=POOLS[1])
    volume.has(migration_status="success", status="in-use")
    wait_long(lambda: not list(cloud.directory.glob(f"volumes/*{volume.id}*")))
    (moved,) = cloud.directory.glob(f"volumes/*{volume.show()['os-vol-mig-status-attr:name_id']}")
    assert moved.stat().st_blocks * 512 < 100 << 20
    write(writer, "after the move", 1)
    snapshot = volume.snapshot()
    write(writer, "after the snapshot", 1)
    copy = Volume(cloud, snapshot_id=snapshot)
    copy.attach(reader)
    assert (read(reader), read(reader, 1)) == ("before the move", "after the move")
    copy.detach(reader)
    volume.detach(writer)


@pytest.mark.full
def test_two_guests_share_a_volume_and_both_see_it_grow(cloud: GuestCloud, pair: list[Guest]) -> None:
    volume = Volume(cloud, volume_type="multiattach")
    for guest in pair:
        volume.attach(guest)
    before = [guest.console().count("resized disk vdb") for guest in pair]
    volume.act("os-extend", new_size=2)
    for guest, times in zip(pair, before, strict=True):
        guest.says("resized disk vdb", times + 1)
    write(pair[0], "for both", 2000)
    assert read(pair[1], 2000) == "for both"
    for guest in pair:
        volume.detach(guest)


@pytest.mark.full
def test_a_guest_boots_from_a_volume_which_is_copied_and_reimaged(cloud: GuestCloud) -> None:
    volume = Volume(cloud, imageRef=cloud.image)
    root = {"boot_index": 0, "uuid": volume.id, "source_type": "volume", "destination_type": "volume"}
    guest = cloud.boot("on-volume", block_device_mapping_v2=[root])
    guest.run("echo mine >note && sync")
    action = "os-volume_upload_image"
    clone = Volume(cloud, source_volid=volume.id)
    uploaded = clone.act(action, image_name="uploaded", disk_format="qcow2")[action]["image_id"]
    clone.has(status="available")
    assert cloud.demo.get(f"/images/{uploaded}", service=IMAGE)["status"] == "active"
    resources.act(cloud.demo, guest.id, "createImage", {"name": "of snapshots"})
    for image in (resources.image(cloud.demo, "of snapshots"), uploaded):
        copy = cloud.boot("copy", imageRef=image)
        assert copy.run("cat note") == "mine"
        copy.delete()
    resources.act(cloud.demo.at("2.93"), guest.id, "rebuild", {"imageRef": cloud.image})
    guest.booted()
    assert "note" not in guest.run("ls")
