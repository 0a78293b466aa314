"""Disks on a file system without O_DIRECT get a cache mode that QEMU can open, also in a live migration."""

from __future__ import annotations

import errno
import os
from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import msgspec
import pytest

from kilonova.bus.guest import Disk
from kilonova.disk_images import direct_io
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.domain_xml.domain import build_disk_xml
from kilonova.virt.libvirt.migration import live_thread
from kilonova.virt.libvirt.migration.live_migration_data import Destination
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from kilonova.virt.live_migration import CannotMigrate
from tests.unit.virt.libvirt.sample_domains import HOST, guest


@pytest.fixture
def folders(tmp_path, monkeypatch):
    """A directory with O_DIRECT and one without, whatever the test's file system has. Each has a file `volume`."""
    real_open = os.open

    def open_file(path, flags, *arguments, **keywords):
        descriptor = real_open(path, flags & ~os.O_DIRECT, *arguments, **keywords)
        if flags & os.O_DIRECT and "buffered" in path.parts:
            os.close(descriptor)
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        return descriptor

    monkeypatch.setattr(os, "open", open_file)
    for name in ("direct", "buffered"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "volume").write_bytes(b"data")
    return tmp_path / "direct", tmp_path / "buffered"


def test_the_probe_changes_nothing(folders):
    for folder, expected in zip(folders, (True, False), strict=True):
        assert [direct_io.is_supported(path) for path in (folder, folder / "volume")] == [expected] * 2
        assert [path.read_bytes() for path in folder.iterdir()] == [b"data"]


def test_the_probe_notices_a_refused_transfer_and_reports_other_errors(folders, monkeypatch):
    monkeypatch.setattr(os, "writev", Mock(side_effect=OSError(errno.EINVAL, "refused")))
    assert not direct_io.is_supported(folders[0])
    with pytest.raises(FileNotFoundError):
        direct_io.is_supported(folders[0] / "missing")


def build_driver(instances, drive, **options):
    host = replace(HOST, instances_path=instances, settings=LibvirtSettings(**options))
    driver = ET.fromstring(build_disk_xml(host, guest({}), drive, ())).find("driver")
    return driver.get("cache"), driver.get("io")


def test_a_local_disk_follows_instances_path_before_it_exists(folders):
    modes = [build_driver(folder, Drive("config", str(folder / "uuid/disk.config")))[0] for folder in folders]
    assert modes == ["none", "writeback"]


def test_a_volume_follows_its_own_file_system(folders):
    direct, buffered = (Drive("volume", str(f / "volume"), disk=Disk(volume_id="v"), native_io=True) for f in folders)
    assert build_driver(folders[1], direct) == ("none", "native")
    assert build_driver(folders[0], buffered) == ("writeback", "threads")
    assert build_driver(folders[1], replace(buffered, type="block")) == ("none", "native")
    assert build_driver(folders[0], buffered, disk_cachemodes=("file=writethrough",)) == ("writethrough", "threads")


def test_a_disk_that_must_bypass_the_cache_is_refused_with_the_reason(folders):
    drive = Drive("volume", str(folders[1] / "volume"))
    with pytest.raises(GuestFailed, match="O_DIRECT"):
        build_driver(folders[0], replace(drive, shareable=True))
    with pytest.raises(GuestFailed, match="O_DIRECT"):
        build_driver(folders[0], drive, disk_cachemodes=("file=directsync",))


@pytest.fixture
def migrate(monkeypatch):
    monkeypatch.setattr(live_thread, "libvirt", Mock(VIR_MIGRATE_PARAM_DEST_XML="xml"))

    def call(more="", **offered):
        disk = "<disk><driver cache='{}' io='native'/><source file='{}'/>{}</disk>".format
        disks = disk("none", "/instances/uuid/disk", "") + disk("directsync", "/mnt/v", f"<serial>v</serial>{more}")
        xml = f"<domain><devices>{disks}</devices></domain>"
        fields = dict.fromkeys(("host", "uri", "address", "kernel"), "two") | {"shared": False, "copied": ()}
        to = msgspec.convert(fields | {"directory": "/there/uuid", "domain": xml} | offered, Destination)
        running = Mock(XMLDesc=lambda _flags: xml, UUIDString=lambda: "uuid")
        made = ET.fromstring(live_thread.build_parameters(HOST, running, to)["xml"])
        return [f"{driver.get('cache')} {driver.get('io')}" for driver in made.iterfind("devices/disk/driver")]

    return call


def test_a_migrating_guest_keeps_its_cache_modes_where_the_destination_has_o_direct(migrate):
    assert migrate() == ["none native", "directsync native"]  # also the offer of an earlier release
    assert migrate(without_direct_io=["/there/uuid"]) == ["writeback threads", "directsync native"]
    assert migrate(without_direct_io=["/mnt/v"]) == ["none native", "writethrough threads"]
    with pytest.raises(CannotMigrate, match="O_DIRECT"):
        migrate("<shareable/>", without_direct_io=["/mnt/v"])
