"""Three guests get each kind of volume, and keep them through the faults of production.

The host's agent runs without root, and uses multipath. The fixtures check markers and leftovers after each test.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.kvm.guests import Guest, root_volume
from tests.kvm.hosts import AGENT, Host, exclusive_nfs_server
from tests.openstack.access import control, output, wait_long
from tests.openstack.barbican import volume_type
from tests.support.doctor import faults

SERVICE_DOWN_TIME = 60


@pytest.fixture(scope="module")
def guests(project, host):
    return [
        Guest.start(project, host, ["nvme"], **root_volume(project)),
        Guest.start(project, host),
        Guest.start(project, host),
    ]


@pytest.fixture(scope="module")
def luks(project):
    with volume_type(project, luks=True, backend="iscsi") as made:
        yield made


def test_the_agent_is_not_root_and_its_doctor_finds_no_fault(guests, host):
    assert host.run(f"ps -o user= -p $(systemctl show -P MainPID {AGENT})") == "kilonova"
    checks = host.doctor("kilonova")
    assert faults(checks) == {}, checks
    assert {"apparmor: instances_path", "initiator", "multipath"} <= set(checks)


@pytest.mark.parametrize("kind", ["iscsi", "nvme", "nfs"])
def test_a_volume_is_attached(guests, kind):
    guests[2].add_volume(kind)


@pytest.mark.parametrize("kind", ["iscsi", "nvme"])
def test_a_volume_is_extended(guests, kind):
    assert guests[2].extend(kind, 2) == 2**30


def test_a_luks_volume_is_encrypted_and_extended(guests, luks):
    guest = guests[1]
    volume = guest.add_volume(luks)
    stored = Host("storage").run(f"dd if=/dev/iscsi/volume-{volume} bs=4M count=1 iflag=direct | tr -cd '[:print:]'")
    assert stored.startswith("LUKS")
    assert guest.markers[volume[:20]] not in stored
    assert guest.extend(luks, 2) == 2**30


def list_devices(host, guest):
    """Return the kernel's names of a guest's block volumes."""
    volumes = set(guest.volumes) - {guest.typed.get("nfs")}
    return [host.run(f"readlink /dev/disk/kilonova/{volume}.*") for volume in volumes]


@pytest.mark.parametrize("fault", ["reboot", "lose_power"])
def test_guests_get_their_own_volumes_after_a_boot_of_the_host(guests, host, fault):
    """The suspended guest had the host's first devices. The others start before it, and get their names."""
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
    assert set(devices) & {*list_devices(host, running), *list_devices(host, paused)}


def test_guests_are_operated_and_watched_after_a_restart_of_libvirtd(guests, luks, host):
    boot_ids = [guest.boot_id for guest in guests]
    host.run("systemctl restart libvirtd")
    guests[1].remove_volume(luks)
    host.run(f"virsh suspend {guests[0].domain}")
    guests[0].becomes("PAUSED").act("unpause")
    assert [guest.boot_id for guest in guests] == boot_ids


@contextmanager
def hung_nfs_server():
    """Freeze the server, then restart it. If it continued, it would expire its clients' leases with QEMU's locks."""
    with exclusive_nfs_server():
        control("signal", "STOP", "nfs")
        try:
            yield
        finally:
            control("signal", "KILL", "nfs")
            control("stop", "nfs")
            control("start", "nfs")


def assert_stays_up(host):
    for _ in range(2 * SERVICE_DOWN_TIME // 5):
        assert host.service["state"] == "up"
        time.sleep(5)


def test_a_hung_nfs_server_holds_up_only_the_guest_that_uses_it(guests, host):
    other, _, stuck = guests
    disk = stuck.disk_of(stuck.typed["nfs"])
    with hung_nfs_server():
        stuck.run(f"(echo written | dd of={disk} seek=1 conv=sync,fsync) >/dev/null 2>&1 &")
        wait_long(lambda: stuck.run(f"cat /sys/block/{disk.removeprefix('/dev/')}/inflight").split() != ["0", "0"])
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
def cut(link):
    output("ip", "link", "set", link, "down")
    try:
        yield
    finally:
        output("ip", "link", "set", link, "up")


def list_path_states(host, volume):
    """Return what multipathd says on each path of a volume."""
    device = host.run(f"basename $(readlink /dev/disk/kilonova/{volume}.*)")
    disks = host.run(f"ls /sys/block/{device}/slaves").split()
    states = dict(line.split() for line in host.run("multipathd show paths raw format '%d %t'").splitlines())
    return sorted(states[disk] for disk in disks)


def test_a_guest_works_on_without_one_path_and_its_volume_is_detached(guests, host):
    guest = guests[2]
    volume = guest.typed["iscsi"]
    assert list_path_states(host, volume) == ["active", "active"]
    with cut("fabric3"):
        wait_long(lambda: list_path_states(host, volume) == ["active", "failed"], interval=5)
        guest.mark()
        guest.assert_own_markers()
    wait_long(lambda: list_path_states(host, volume) == ["active", "active"], interval=5)
    with cut("fabric3"):
        wait_long(lambda: list_path_states(host, volume) == ["active", "failed"], interval=5)
        guest.remove_volume("iscsi")


def test_an_nvme_volume_is_detached(guests):
    guests[2].remove_volume("nvme")


@contextmanager
def full_disk(host):
    """Take all space that a guest could take. ext4 keeps some more for root."""
    fill = "for size in 1G 32M 1M 4K; do while fallocate -l $size /srv/full/$((++n)); do :; done; done 2>/dev/null"
    try:
        host.run(f"install -d -o nobody /srv/full; runuser -u nobody -- bash -c '{fill}'; sync")
        yield
    finally:
        host.run("rm -r /srv/full")


def test_a_full_disk_pauses_its_writer_and_disables_the_host_until_a_server_is_deleted(guests, host):
    writer, other = guests[1:]
    other.run("dd if=/dev/zero of=/large bs=1M count=48 conv=fsync")
    writer.run("head -c 8000000 /dev/urandom >/run/data")
    with full_disk(host):
        writer.run("(sleep 3; cp /run/data /data; sync; touch /run/done) >/dev/null 2>&1 &")
        writer.becomes("PAUSED")
        wait_long(lambda: "is full" in (host.service["disabled_reason"] or ""))
        assert host.service["state"] == "up"
        other.delete()
        host.await_enabled()
        writer.act("unpause")
        writer.run("until [ -e /run/done ]; do sleep 1; done; echo 1 >/proc/sys/vm/drop_caches; cmp /run/data /data")
