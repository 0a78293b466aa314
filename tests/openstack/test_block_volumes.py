"""os-brick's part of a connection, with its connector LOCAL and a file, since this kernel has no iSCSI."""

import importlib
import threading
from dataclasses import replace

import pytest

from kilonova.bus.guest import Disk
from kilonova.core import ids
from kilonova.virt.libvirt.storage import os_brick_volumes
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from tests.openstack.access import output
from tests.unit.virt.libvirt.sample_domains import HOST

LUKS = {"cipher": "aes-xts-plain64", "key_size": 256}


@pytest.fixture
def host(tmp_path):
    pytest.importorskip("os_brick")
    made = replace(HOST, instances_path=tmp_path / "instances")
    (made.instances_path / "_connections" / made.name).mkdir(parents=True)
    return made


@pytest.mark.parametrize(
    ("shared", "manual_scan", "backends", "locked"),
    [(None, True, "aa", True), (True, False, "aa", True), (True, True, "aa", False), (False, False, "aa", False),
     (None, False, "ab", False)],
)  # fmt: skip
def test_connections_to_shared_targets_take_turns(host, monkeypatch, shared, manual_scan, backends, locked):
    both, met = threading.Barrier(2), []

    def connect_volume(_self, _data):
        try:
            met.append(both.wait(1) >= 0)
        except threading.BrokenBarrierError:
            met.append(False)
        return {"path": "/dev/null"}

    os_brick_volumes.get_connector_properties(host, "127.0.0.1")  # loads os-brick
    monkeypatch.setattr("os_brick.initiator.connectors.local.LocalConnector.connect_volume", connect_volume)
    monkeypatch.setattr(importlib.import_module("os_brick.initiator.utils"), "ISCSI_SUPPORTS_MANUAL_SCAN", manual_scan)
    threads = []
    for backend in backends:
        connection = {"driver_volume_type": "LOCAL", "shared_targets": shared, "service_uuid": backend}
        disk = Disk(volume_id=ids.new_uuid(), connection=connection)
        threads.append(threading.Thread(target=os_brick_volumes.connect, args=(host, disk)))
        threads[-1].start()
    for thread in threads:
        thread.join()
    assert met == [not locked] * 2


def test_a_blank_volume_gets_a_luks_header_once(host, tmp_path):
    device = tmp_path / "device"
    device.write_bytes(bytes(4 << 20))
    os_brick_volumes.format_luks(host, Drive("volume", str(device)), LUKS, "00ff")
    header = device.read_bytes()
    os_brick_volumes.format_luks(host, Drive("volume", str(device)), LUKS, "other")
    assert device.read_bytes() == header
    options = f"driver=luks,key-secret=key,file.filename={device}"
    output("qemu-io", "--object", "secret,id=key,data=00ff", "--image-opts", options, "-c", "read 0 512")
    with pytest.raises(OSError, match="os-brick failed"):
        os_brick_volumes.format_luks(host, Drive("volume", str(tmp_path / "missing")), LUKS, "00ff")
