"""A guest with three volumes moves between unequal CPUs: that of host1 has the flag adx, and that of host2 does not."""

import pytest

from tests.kvm.guests import Guest, assert_markers
from tests.kvm.hosts import in_parallel
from tests.openstack.barbican import await_failure
from tests.openstack.project import MICRO, MIGRATE

PASSTHROUGH = "[libvirt]\ncpu_mode = host-passthrough"
CUSTOM = "[libvirt]\ncpu_mode = custom\ncpu_models = Nehalem"


@pytest.fixture(scope="module")
def guest(project, hosts):
    yield Guest.start(project, hosts[1], ["iscsi", "nfs", "nvme"])
    in_parallel(lambda host: host.configure(""), hosts)


def has_adx(guest):
    return "adx" in guest.run("grep flags /proc/cpuinfo").split()


def await_enabled(hosts):
    for host in hosts:
        host.await_enabled()


def assert_moves_only_to_the_newer_cpu(guest, hosts):
    admin, boot_id = guest.project.admin, guest.boot_id
    assert (guest.host, has_adx(guest)) == ("host2", False)
    await_enabled(hosts)
    guest.act("os-migrateLive", MIGRATE, user=admin)
    assert (guest.host, guest.boot_id) == ("host1", boot_id)
    assert_markers(guest.project)

    guest.act("reboot", {"type": "HARD"})
    assert has_adx(guest.booted())
    boot_id, qemu_log = guest.boot_id, f"cat /var/log/libvirt/qemu/{guest.domain}.log"
    logged = hosts[1].run(qemu_log)
    await_enabled(hosts)
    admin.compute.post(f"{guest.path}/action", {"os-migrateLive": MIGRATE})
    assert "CPU" in await_failure(guest, "live-migration")
    assert (guest.becomes("ACTIVE").host, guest.boot_id) == ("host1", boot_id)
    assert hosts[1].run(qemu_log) == logged


def move_to_the_older_cpu(guest, hosts, action, value):
    guest.act(action, value, then="VERIFY_RESIZE", user=guest.project.admin)
    guest.booted("VERIFY_RESIZE").act("confirmResize")
    assert_markers(guest.project)


def test_host_model(guest, hosts):
    assert_moves_only_to_the_newer_cpu(guest, hosts)


def test_cold_migration_and_host_passthrough(guest, hosts):
    in_parallel(lambda host: host.configure(PASSTHROUGH), hosts)
    move_to_the_older_cpu(guest, hosts, "migrate", None)
    assert "mode='host-passthrough'" in hosts[1].run(f"virsh dumpxml {guest.domain}")
    assert_moves_only_to_the_newer_cpu(guest, hosts)


def test_resize_and_custom(guest, hosts):
    options = {"host1": f"{CUSTOM}\ncpu_model_extra_flags = adx", "host2": CUSTOM}
    in_parallel(lambda host: host.configure(options[host.name]), hosts)
    move_to_the_older_cpu(guest, hosts, "resize", {"flavorRef": MICRO})
    assert "Nehalem" in guest.run("cat /proc/cpuinfo")
    assert int(guest.run("grep MemTotal /proc/meminfo").split()[1]) > 128 * 1024
    assert_moves_only_to_the_newer_cpu(guest, hosts)
