"""The disks of the libvirt driver, with guests of 512 bytes: image cache, local disks, and chains of snapshots."""

from __future__ import annotations

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from msgspec import structs

from kilonova.bus.guest import Disk, Image
from kilonova.disk_images import files, qemu_img, subprocesses
from kilonova.disk_images.checks import ImageRefused
from kilonova.disk_images.files import GIB, MIB
from kilonova.virt.driver import GuestAborted, GuestUnharmed, ImageData
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import consoles, domains, lifecycle
from kilonova.virt.libvirt.storage import disks, image_cache
from kilonova.virt.libvirt.storage.attached_volume import open_attached_volume
from tests.guests.harnesses import Hosts

HOST = "one"


def path_of(volume: Disk) -> Path:
    return Path(volume.connection_data["device_path"])


def test_an_image_is_loaded_once_and_kept_while_a_disk_needs_it(
    hosts: Hosts, driver: LibvirtDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    host, load, loaded = driver.hypervisor(HOST), hosts.images.image, list[str]()
    used, old, recent = (hosts.images.add(bytes(MIB)) for _ in range(3))

    def counted(image: str) -> ImageData:
        loaded.append(image)
        return load(image)

    monkeypatch.setattr(hosts.images, "image", counted)
    with ThreadPoolExecutor(9) as pool:
        list(pool.map(lambda image: driver.cache_image(HOST, image.id), [used, old, recent] * 3))
    driver.start(HOST, hosts.guest(image=used), paused=True)
    assert len(loaded) == 3
    for image in (used, old):
        os.utime(image_cache.get_path(host, image_cache.get_name(image.id)), (0, 0))
    image_cache.remove_unused(host)
    assert set(driver.cached_images(HOST)) & set(loaded) == {used.id, recent.id}

    for name in (f"{image_cache.get_name(used.id)}.part", f"{image_cache.get_name(recent.id)}.lock"):
        (host.instances_path / "_base" / name).touch()
    image_cache.remove_interrupted(host)
    assert not list(host.instances_path.glob("_base/*.*"))


def test_local_disks_are_formatted_and_follow_the_flavor(hosts: Hosts, driver: LibvirtDriver, tmp_path: Path) -> None:
    host, server = driver.hypervisor(HOST), hosts.guest().uuid
    host.get_directory(server).claim(HOST)
    for size in (1, 2):
        blank = Disk("blank", "/dev/vdb", size=size), Disk("blank", "/dev/vdc", size=size, format="swap")
        spec = hosts.guest(uuid=server, root_gb=size, disks=blank, config_drive=True)
        drives = disks.prepare(host, spec, host.get_directory(server))
        disks.write_config_drive(host, spec)
        sizes = [qemu_img.info(Path(drive.source), drive.format).virtual_size for drive in drives[:3]]
        assert sizes == [size * GIB, size * GIB, size * MIB]
    for drive, words in zip(drives[1:], (b"ephemeral0 ext4", b"swap swap", b"config-2 iso9660"), strict=True):
        qemu_img.convert(Path(drive.source), drive.format, tmp_path / "raw", "raw")
        assert (
            subprocesses.run("blkid", "-p", "-ovalue", "-sLABEL", "-sTYPE", tmp_path / "raw").split() == words.split()
        )
    driver.start(HOST, spec, paused=True)


def test_the_addresses_of_tagged_devices_are_those_that_qemu_gives_them(hosts: Hosts, driver: LibvirtDriver) -> None:
    port, volume = hosts.port(), structs.replace(hosts.volume(), tag="data", bus="scsi")
    local = Disk("image", "/dev/vda", boot_index=0, tag="root"), Disk("blank", "/dev/vdc", size=1, tag="scratch")
    spec = hosts.guest(vifs=(port,), disks=(*local, volume), config_drive=True)
    driver.start(HOST, spec, paused=True)
    found = {one.device: one for one in driver.diagnostics(HOST, spec.uuid).addresses}
    uri = domains.get(driver.hypervisor(HOST), spec.uuid).connect().getURI()
    answer = subprocesses.run("virsh", "-c", uri, "qemu-monitor-command", spec.uuid, '{"execute": "query-pci"}')
    (bus,) = json.loads(answer)["return"]
    in_qemu = {one["qdev_id"]: f"0000:00:{one['slot']:02x}.{one['function']}" for one in bus["devices"]}
    assert {name: (one.bus, one.address) for name, one in found.items()} == {
        port.id: ("pci", in_qemu["net0"]),
        "/dev/vda": ("pci", in_qemu["virtio-disk0"]),
        "/dev/vdb": ("scsi", None),
        "/dev/vdc": ("pci", in_qemu["virtio-disk2"]),
    }
    drive = driver.hypervisor(HOST).get_directory(spec.uuid).path / "disk.config"
    assert msgspec.json.encode(tuple(found.values())) in drive.read_bytes()


def test_an_iso_image_is_a_cdrom(hosts: Hosts, driver: LibvirtDriver) -> None:
    image = hosts.images.add(bytes(MIB), "iso")
    image.properties["disk_format"] = "iso"
    server = driver.start(HOST, hosts.guest(image=image), paused=True).server
    assert (
        domains.read_xml(domains.get(driver.hypervisor(HOST), server)).find(".//disk[@device='cdrom']/boot") is not None
    )


def test_what_a_user_must_not_ask_for_leaves_nothing(hosts: Hosts, driver: LibvirtDriver, tmp_path: Path) -> None:
    qemu_img.create(tmp_path / "large", "qcow2", 2 * GIB)
    with pytest.raises(ImageRefused, match="the disk has only"):
        driver.start(HOST, hosts.guest(image=hosts.images.add((tmp_path / "large").read_bytes(), "qcow2")))
    with pytest.raises(ImageRefused, match="not the id of an image"):
        driver.start(HOST, hosts.guest(image=hosts.images.add(bytes(512), kernel_id="/etc/passwd")))
    with pytest.raises(GuestAborted, match="format of a blank disk"):
        driver.start(HOST, hosts.guest(disks=(Disk("blank", size=1, format="../sh"),)))
    assert hosts.clear(driver) == []


def empty_image(hosts: Hosts, folder: Path, size: int) -> Image:
    qemu_img.create(folder / "empty", "qcow2", size)
    return hosts.images.add((folder / "empty").read_bytes(), "qcow2")


def test_a_rescue_image_gives_no_huge_disk(hosts: Hosts, driver: LibvirtDriver, tmp_path: Path) -> None:
    host, spec = driver.hypervisor(HOST), hosts.guest()
    driver.start(HOST, spec, paused=True)
    with pytest.raises(ImageRefused, match="the disk has only"):
        disks.prepare_rescue(host, spec, empty_image(hosts, tmp_path, 1000 * GIB), host.get_directory(spec.uuid))


def test_a_kernel_must_fit_into_the_memory(hosts: Hosts, driver: LibvirtDriver, tmp_path: Path) -> None:
    image = hosts.images.add(bytes(512), kernel_id=empty_image(hosts, tmp_path, 64 * MIB).id)
    with pytest.raises(ImageRefused, match="kernel is larger than the server's memory"):
        driver.start(HOST, hosts.guest(image=image, memory_mb=32), paused=True)


def test_the_log_of_qemu_does_not_grow_without_end(hosts: Hosts, driver: LibvirtDriver, tmp_path: Path) -> None:
    files.grow(log := tmp_path / "instance-00000001.log", consoles.MAX_LOG_BYTES + 1)
    consoles.truncate_qemu_logs(replace(driver.hypervisor(HOST), log_path=tmp_path))
    assert log.stat().st_size == 0


def test_unused_images_give_way_when_space_is_short(
    hosts: Hosts, driver: LibvirtDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    host, nearly_full = driver.hypervisor(HOST), shutil.disk_usage("/")._replace(total=100 * GIB, free=GIB)
    unused = image_cache.fetch(host, hosts.images.add(bytes(MIB)).id)
    os.utime(unused, (0, unused.stat().st_mtime - 3600))
    monkeypatch.setattr(shutil, "disk_usage", lambda _: nearly_full)
    driver.cache_image(HOST, hosts.images.add(bytes(MIB)).id)
    assert not unused.exists()


@pytest.mark.parametrize("running", [True, False])
def test_a_swap_copies_the_data_or_leaves_the_guest_its_volume(
    hosts: Hosts, driver: LibvirtDriver, running: bool
) -> None:
    old = hosts.volume()
    lost, new, data = hosts.volume(old.volume_id), hosts.volume(old.volume_id), os.urandom(MIB)
    path_of(old).write_bytes(data)
    path_of(lost).unlink()
    server = driver.start(HOST, hosts.guest(disks=(old,))).server
    driver.power(HOST, server, "running" if running else "shutdown", 0)
    with pytest.raises(GuestUnharmed):
        driver.swap(HOST, server, old, lost)
    driver.swap(HOST, server, old, new)
    assert path_of(new).read_bytes() == data
    path_of(old).unlink()
    driver.power(HOST, server, "shutdown", 0)
    driver.power(HOST, server, "running", 0)


@pytest.mark.parametrize("running", [True, False])
def test_merged_snapshots_lose_no_data(hosts: Hosts, driver: LibvirtDriver, tmp_path: Path, running: bool) -> None:
    disk = hosts.volume()
    volume, folder = str(disk.volume_id), path_of(disk).parent
    server = driver.start(HOST, hosts.guest(disks=(disk,))).server
    driver.power(HOST, server, "running" if running else "shutdown", 0)
    for number, (below, name) in enumerate(zip(["volume", *"abcd"], "abcde", strict=True)):
        qemu_img.create(folder / name, "qcow2", MIB)
        subprocesses.run("qemu-io", "-c", f"write -P {ord(name)} {number * 64}k 64k", folder / name)
        qemu_img.run("rebase", "-u", "-b", below, "-F", "qcow2" if number else "raw", folder / name)
        driver.take_snapshot(HOST, server, volume, name)
    with pytest.raises(GuestUnharmed, match="beside the volume"):
        driver.take_snapshot(HOST, server, volume, "../other")
    for file, into, gone in (
        ("e", "d", "e"),
        ("a", "volume", "a"),
        ("b", None, "c"),
        (None, "volume", "b"),
        (None, None, "volume"),
    ):
        driver.merge_snapshot(HOST, server, volume, file, into)
        (folder / gone).unlink()
    for state in ("shutdown", "running", "shutdown"):
        driver.power(HOST, server, state, 0)
    with open_attached_volume(driver.hypervisor(HOST), server, volume) as attached:
        qemu_img.convert(Path(attached.source), attached.format, tmp_path / "raw", "raw")
    assert next(files.read_chunks(tmp_path / "raw"))[:: 64 << 10].rstrip(b"\0") == b"abcde"


def test_libvirt_accepts_a_ceph_volume(hosts: Hosts, driver: LibvirtDriver) -> None:
    data = {
        "name": "pool/v",
        "hosts": ["192.0.2.1"],
        "ports": [6789],
        "auth_username": "u",
        "secret_uuid": hosts.image.id,
    }
    disk = Disk(volume_id="v", connection={"driver_volume_type": "rbd", **data})
    defined = domains.read_xml(lifecycle.define(driver.hypervisor(HOST), hosts.guest(disks=(disk,))))
    assert defined.find(".//disk/source[@name='pool/v']/host[@port='6789']/../auth[@username='u']") is not None
