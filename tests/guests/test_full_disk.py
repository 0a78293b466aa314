"""The disk of the cloud runs full during a download, a copy of a volume, and a guest's write."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kilonova.disk_images.files import MIB
from tests.guests.cloud import PATIENCE, GuestCloud, output, running, wait_long
from tests.support import resources
from tests.support.resources import VOLUME

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.skipif(os.geteuid() != 0, reason="Only root mounts.")]


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuestCloud]:
    disk = tmp_path_factory.mktemp("disk")
    output(["mount", "-t", "tmpfs", "-o", "size=8G", "tmpfs", disk])
    try:
        with running(disk / "state") as made:
            yield made
    finally:
        output(["umount", "--lazy", disk])


@contextmanager
def space_left(cloud: GuestCloud, megabytes: int) -> Iterator[None]:
    disk = cloud.directory.parent
    output(["mount", "-o", f"remount,size={shutil.disk_usage(disk).used + megabytes * MIB}", disk])
    try:
        yield
    finally:
        output(["mount", "-o", "remount,size=8G", disk])


def test_a_download_and_a_copy_fail_and_give_their_space_back(cloud: GuestCloud, tmp_path: Path) -> None:
    (tmp_path / "large.raw").write_bytes(b"\xf4" * 64 * MIB)
    cloud.kilonova("image", "add", tmp_path / "large.raw", "--name=large")
    image = resources.image(cloud.demo, "large")
    source = resources.volume(cloud.demo, imageRef=image)
    with space_left(cloud, 48):
        fault = cloud.create("too-much", imageRef=image).becomes("ERROR").show()["fault"]
        assert "No space left" in str(fault)
        for origin in ({"imageRef": image}, {"source_volid": source}):
            cloud.demo.ok("DELETE", f"/volumes/{resources.volume(cloud.demo, 'error', **origin)}", service=VOLUME)
        assert not list(cloud.directory.rglob("*.part"))
        assert shutil.disk_usage(cloud.directory).free > 40 * MIB
    cloud.create("fits", imageRef=image).becomes("ACTIVE").delete()


def test_a_guest_is_paused_and_loses_no_data(cloud: GuestCloud) -> None:
    disk = {"uuid": resources.volume(cloud.demo), "source_type": "volume", "destination_type": "volume"}
    guest = cloud.boot("writer", imageRef=cloud.image, block_device_mapping_v2=[resources.root_disk(cloud.image), disk])
    command = guest.ssh("dd if=/dev/zero of=/dev/vdb bs=1M count=32 conv=fsync")
    with space_left(cloud, 16):
        writing = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        wait_long(lambda: shutil.disk_usage(cloud.directory).free == 0)
        with pytest.raises(subprocess.TimeoutExpired):
            writing.wait(3)
    guest.becomes("PAUSED").act("unpause")
    assert writing.wait(PATIENCE) == 0
