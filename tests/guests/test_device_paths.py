"""Guests start with their own volumes after the host's names have changed, as libvirt and QEMU see it.

An ordinary user has no block devices, but QEMU accepts character devices in their place.
"""

from __future__ import annotations

import json
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import Mock

import pytest

from kilonova.bus.guest import Disk
from kilonova.core import states
from kilonova.disk_images import qemu_img, subprocesses
from kilonova.virt.driver import GuestFailed, GuestUnharmed
from kilonova.virt.libvirt.guest import domains, guest_agent, lifecycle
from kilonova.virt.libvirt.host import offline_guest_control
from kilonova.virt.libvirt.storage import os_brick_volumes

HOST, FIRST, SECOND, THIRD = "one", "/dev/zero", "/dev/full", "/dev/null"


@pytest.fixture
def names(monkeypatch):
    """The kernel's name of each LUN that the host can reach."""
    found = {1: FIRST}

    def connect_volume(data):
        if data["target_lun"] not in found:
            raise OSError("the array does not answer")
        return {"path": found[data["target_lun"]]}

    connector = Mock(connect_volume=connect_volume)
    monkeypatch.setattr(os_brick_volumes, "_open_connector", lambda *_: nullcontext(connector))
    return found


@pytest.fixture
def driver(hosts, names):
    made = hosts.driver()
    host = made.hypervisor(HOST)
    made._hosts[HOST] = replace(host, settings=replace(host.settings, disk_cachemodes=("block=writeback",)))
    yield made
    hosts.clear(made)
    made.close()


def on_lun(lun):
    data = {"target_portal": "array:3260", "target_iqn": "iqn", "target_lun": lun}
    return Disk(device="/dev/vdb", volume_id="volume", size=1, connection={"driver_volume_type": "iscsi", "data": data})


def opened_by_qemu(driver, server):
    uri = driver.hypervisor(HOST).connection.uri
    answer = subprocesses.run("virsh", "-c", uri, "qemu-monitor-command", server, '{"execute": "query-block"}')
    return [row["inserted"]["file"] for row in json.loads(answer)["return"] if row["inserted"]["file"][:5] == "/dev/"]


@pytest.mark.parametrize(
    ("before", "after"), [("suspended", "running"), ("shutdown", "running"), ("shutdown", "reboot-soft")]
)
def test_a_guest_starts_with_the_device_that_its_volume_has_now(hosts, driver, names, before, after):
    server = driver.start(HOST, hosts.guest(disks=(on_lun(1),))).server
    assert opened_by_qemu(driver, server) == [FIRST]
    driver.power(HOST, server, before, 0)
    names[1] = SECOND
    driver.power(HOST, server, after, 0)
    assert opened_by_qemu(driver, server) == [SECOND]


def test_a_guest_that_was_saved_with_its_cloud_does_too(hosts, driver, names, tmp_path):
    server = driver.start(HOST, hosts.guest(disks=(on_lun(1),))).server
    offline_guest_control.save(driver.hypervisor(HOST), tmp_path / "saved")
    names[1] = SECOND
    offline_guest_control.resume(driver.hypervisor(HOST), tmp_path / "saved")
    assert opened_by_qemu(driver, server) == [SECOND]


def test_a_repeated_rescue_does_too(hosts, driver, names):
    driver.start(HOST, spec := hosts.guest(disks=(on_lun(1),)))
    driver.power(HOST, spec.uuid, "shutdown", 0)
    driver.rescue(HOST, spec, hosts.image, None, None)
    driver.power(HOST, spec.uuid, "shutdown", 0)
    names[1] = SECOND
    driver.rescue(HOST, spec, hosts.image, None, None)
    assert opened_by_qemu(driver, spec.uuid) == [SECOND]


def test_a_guest_stays_suspended_until_its_volume_is_back(hosts, driver, names):
    server = driver.start(HOST, hosts.guest(disks=(on_lun(1),))).server
    driver.power(HOST, server, "suspended", 0)
    names.clear()
    with pytest.raises(GuestUnharmed, match="the array does not answer"):
        driver.power(HOST, server, "running", 0)
    assert driver.guest(HOST, server).power_state == states.POWER_SUSPENDED
    names[1] = SECOND
    driver.power(HOST, server, "running", 0)
    assert opened_by_qemu(driver, server) == [SECOND]


def test_a_block_device_that_is_no_volume_of_the_guest_is_refused(hosts, driver):
    server = driver.start(HOST, hosts.guest()).server
    driver.power(HOST, server, "shutdown", 0)
    disk = f"<disk type='block'><source dev='{FIRST}'/><target dev='vdb' bus='virtio'/></disk>"
    domains.get(driver.hypervisor(HOST), server).attachDeviceFlags(disk, 0)
    with pytest.raises(GuestFailed, match="none of its volumes"):
        driver.power(HOST, server, "running", 0)


@pytest.mark.parametrize("new_name", [FIRST, THIRD])
def test_a_swap_of_a_stopped_guest_copies_its_own_volume(hosts, driver, names, monkeypatch, new_name):
    server = driver.start(HOST, hosts.guest(disks=(on_lun(1),))).server
    driver.power(HOST, server, "shutdown", 0)
    names.update({1: SECOND, 2: new_name})
    monkeypatch.setattr(qemu_img, "run", copy := Mock())
    driver.swap(HOST, server, on_lun(1), on_lun(2))
    assert [tuple(map(str, call.args[-2:])) for call in copy.mock_calls] == [(SECOND, new_name)]


def test_a_failed_cleanup_hides_neither_the_error_of_an_attachment_nor_that_of_a_start(hosts, driver, monkeypatch):
    server = driver.start(HOST, hosts.guest()).server
    with monkeypatch.context() as patch:
        patch.setattr(lifecycle.volumes, "disconnect", Mock(side_effect=OSError("the logout failed")))
        with pytest.raises(GuestUnharmed, match="the array does not answer"):
            driver.attach(HOST, server, on_lun(2))
        with pytest.raises(GuestFailed, match="the array does not answer"):
            driver.start(HOST, hosts.guest(disks=(on_lun(2),)))
    assert driver.spec(HOST, server).disks == ()
    assert list(driver.hypervisor(HOST).instances_path.glob("_connections/*/*")) == []


@pytest.mark.parametrize(("before", "is_set"), [("paused", True), ("suspended", True), ("running", False)])
def test_the_clock_of_a_guest_that_has_waited_is_set(hosts, driver, monkeypatch, before, is_set):
    server = driver.start(HOST, hosts.guest()).server
    driver.power(HOST, server, before, 0)
    monkeypatch.setattr(guest_agent, "set_clock", set_clock := Mock())
    driver.power(HOST, server, "running", 0)
    assert set_clock.called is is_set
