"""A host with three guests meets the faults of production. The fixtures check markers and leftovers after each."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.kvm.guests import Guest, root_volume
from tests.kvm.hosts import INSTANCES
from tests.openstack.access import control, wait_long

SERVICE_DOWN_TIME = 60


@pytest.fixture(scope="module")
def guests(project, host):
    return [
        Guest.start(project, host, ["iscsi", "nvme"], **root_volume(project, "iscsi")),
        Guest.start(project, host, ["iscsi"]),
        Guest.start(project, host, ["iscsi", "nvme", "nfs"]),
    ]


def list_devices(host, guest):
    """Return the kernel's names of a guest's block volumes."""
    volumes = [volume for kind, volume in guest.typed.items() if kind != "nfs"]
    return [host.run(f"readlink /dev/disk/kilonova/{volume}.*") for volume in volumes]


@pytest.mark.parametrize("fault", ["reboot", "lose_power"])
def test_guests_get_their_own_volumes_after_a_boot_of_the_host(guests, host, fault):
    """The suspended guest had the host's first devices, and gets the last ones."""
    suspended, paused, running = guests if fault == "reboot" else reversed(guests)
    boot_id, devices = suspended.boot_id, list_devices(host, suspended)
    suspended.act("suspend", then="SUSPENDED")
    paused.act("pause", then="PAUSED")
    getattr(host, fault)()
    running.booted()
    paused.becomes("SHUTOFF").act("os-start")
    paused.booted()
    suspended.becomes("SUSPENDED").act("resume")
    assert suspended.boot_id == boot_id
    assert not set(devices) & set(list_devices(host, suspended))
    assert set(devices) & {*list_devices(host, running), *list_devices(host, paused)}


def test_guests_are_operated_and_watched_after_a_restart_of_libvirtd(guests, host):
    boot_ids = [guest.boot_id for guest in guests]
    host.run("systemctl restart libvirtd")
    guests[1].remove_volume("iscsi")
    host.run(f"virsh suspend {guests[0].domain}")
    guests[0].becomes("PAUSED").act("unpause")
    assert [guest.boot_id for guest in guests] == boot_ids


@contextmanager
def hung_nfs_server():
    control("signal", "STOP", "nfs")
    try:
        yield
    finally:
        control("signal", "CONT", "nfs")


def assert_stays_up(host):
    for _ in range(2 * SERVICE_DOWN_TIME // 5):
        assert host.service["state"] == "up"
        time.sleep(5)


def test_a_hung_nfs_server_holds_up_only_the_guest_that_uses_it(guests, host):
    other, _, stuck = guests
    disk = stuck.disk_of(stuck.typed["nfs"])
    with hung_nfs_server():
        stuck.run(f"(echo written | dd of={disk} seek=1 conv=sync,fsync) >/dev/null 2>&1 &")
        stuck.project.member.compute.post(f"{stuck.path}/action", {"pause": None})  # QEMU first waits for the write
        with ThreadPoolExecutor() as pool:
            watching = pool.submit(assert_stays_up, host)
            other.act("reboot", {"type": "HARD"})
            other.booted().assert_own_markers()
            watching.result()
        assert stuck.show()["OS-EXT-STS:task_state"] == "pausing"
    stuck.becomes("PAUSED").act("unpause")
    assert stuck.run(f"sync; dd if={disk} skip=1 count=1 iflag=direct").strip("\0\n") == "written"
    host.await_enabled()


@contextmanager
def full_disk(host):
    fill = "for size in 1G 32M 1M 4K; do while fallocate -l $size /srv/full/$((++n)); do :; done; done 2>/dev/null"
    try:
        host.run(f"mkdir /srv/full; {fill}; sync")
        yield
    finally:
        host.run("rm -r /srv/full")


def test_a_full_disk_pauses_the_guest_that_writes_and_fails_a_build(guests, host, project):
    writer = guests[1]
    writer.run("head -c 8000000 /dev/urandom >/run/data")
    with full_disk(host):
        assert host.run(f"df --output=avail {INSTANCES}").split()[1] == "0"
        writer.run("(sleep 3; cp /run/data /data; sync) >/dev/null 2>&1 &")
        writer.becomes("PAUSED")
        refused = project.create(host=host.name)
        wait_long(lambda: refused.show()["status"] == "ERROR", explain=refused.show)
        assert host.service["state"] == "up"
        guests[0].run("true")
    refused.delete()
    host.await_enabled()
    for guest in guests:
        if guest.show()["status"] == "PAUSED":
            guest.act("unpause")
    writer.run("sync; while pidof cp; do sleep 1; done; sync; echo 1 >/proc/sys/vm/drop_caches; cmp /run/data /data")
