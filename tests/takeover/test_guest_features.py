"""Kilonova takes over running guests with special devices from Nova 34, operates them, and gives them back.

host1 plugs ports with hybrid bridges, and host2 without. Each test starts and ends with Nova.
"""

import os
from uuid import uuid4

import pytest

from tests.openstack.access import ADDRESSES, HOSTS, Refused, User, control, virsh, wait_long
from tests.openstack.barbican import Barbican, volume_type
from tests.openstack.project import new_project
from tests.takeover import guests, special_guests, two_hosts
from tests.takeover.deployment import Kilonova, run, sql
from tests.takeover.special_guests import GuestWithKeys, GuestWithShare, create, create_with_tpm
from tests.takeover.two_hosts import give_back, take_over

INSTANCES = "/var/lib/nova/instances"
LEFTOVER = """<domain type='qemu'><name>leftover</name><uuid>{}</uuid><memory unit='MiB'>32</memory>
<metadata><instance xmlns='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata><os><type>hvm</type></os></domain>"""


@pytest.fixture
def kilonova():
    """New databases. Nova gets the hosts back also after a failure."""
    if os.environ.get("KILONOVA_TEST_VARIANT") != "takeover-ovs":
        pytest.skip("This needs Nova on two libvirt hosts: make takeover-guests")
    yield (made := Kilonova(f"kn{uuid4().hex[:8]}"))
    if "kn-conductor runs" in control("status"):
        two_hosts.go_back(made, User("admin", "admin"), f"{made.name}_rest")
    made.stop()


@pytest.fixture
def project(kilonova, tmp_path):
    with new_project(tmp_path) as made:
        yield made


def list_hybrid_links(host):
    return [name for name in control("on", host, "ls", "/sys/class/net").split() if name.startswith(("qbr", "qv"))]


def assert_no_keys(project):
    wait_long(lambda: not any(map(special_guests.list_secrets, HOSTS)))
    assert Barbican.of_member(project).list() == []


def test_a_tpm_and_an_encrypted_volume_of_nova_keep_their_keys(kilonova, project):
    with volume_type(project, luks=True) as luks:
        servers = [create_with_tpm(project, security) for security in ("host", "user")]
        of_host, of_user = running = [GuestWithKeys(*servers[0], luks), GuestWithKeys(*servers[1])]

        take_over(kilonova, running)
        of_host.operate("migrate_live", "hard_reboot", "reattach")
        of_user.operate("suspend_and_resume", "resize", "stop_and_start")

        give_back(kilonova, project, running, f"{kilonova.name}_back")
        of_host.operate("migrate_live", "hard_reboot", "reattach")
        of_user.operate("suspend_and_resume", "resize")
    assert_no_keys(project)


def test_a_tpm_and_an_encrypted_volume_of_kilonova_keep_their_keys_under_nova(kilonova, project):
    with volume_type(project, luks=True) as luks:
        doomed = GuestWithKeys(*create_with_tpm(project, "host"), luks)

        take_over(kilonova, [doomed])
        doomed.server.act("reboot", {"type": "HARD"}, user=project.admin)  # with the secrets that Nova has defined
        doomed.server.booted()
        doomed.operate("snapshot", "resize")
        project.clear()
        assert_no_keys(project)
        servers = [create_with_tpm(project, security) for security in ("host", "user")]
        of_host, of_user = GuestWithKeys(*servers[0], luks), GuestWithKeys(*servers[1])
        of_user.server.act("os-stop", then="SHUTOFF")
        of_user.server.act("resize", {"flavorRef": of_user.larger.pop(0)}, then="VERIFY_RESIZE")
        of_user.server.act("confirmResize", then="SHUTOFF")  # the TPM's state is in its directory until it starts

        give_back(kilonova, project, [of_host], f"{kilonova.name}_back")
        of_host.operate("migrate_live", "hard_reboot", "reattach")
        of_user.operate("start")
    assert_no_keys(project)


def test_raw_disks_and_the_disk_that_a_resize_has_added_keep_their_data(kilonova, project):
    two_hosts.restart_nova_compute(project.admin, "[DEFAULT]\nuse_cow_images = false\n[libvirt]\nimages_type = flat\n")
    name, server, _ = create(project, "local")
    (disks,), local = guests.boot(project, ["disks"]), special_guests.resize_to_ephemeral(name, server)
    assert "/disk.local" in virsh(server.host, "domblklist", server.domain)
    assert "type='qcow2'" not in virsh(disks.server.host, "dumpxml", disks.server.domain)

    take_over(kilonova, running := [disks, local])
    disks.operate("migrate_live", "snapshot", "hard_reboot")
    local.operate("migrate_live", "resize")
    running.append(special_guests.resize_to_ephemeral(*create(project, "no-local")[:2]))

    give_back(kilonova, project, running, f"{kilonova.name}_back")
    disks.operate("migrate_live", "resize")
    local.operate("migrate_live", "hard_reboot")
    running[-1].operate("hard_reboot")
    project.clear()
    wait_long(lambda: not list_hybrid_links("host1"), explain=lambda: list_hybrid_links("host1"))


def test_shares_stay_mounted_and_their_access_rules_follow_the_server(kilonova, project):
    shared_memory = "[DEFAULT]\nram_allocation_ratio = 1.0\nreserved_host_memory_mb = 0\n"
    shared_memory += "[libvirt]\nfile_backed_memory = 8192\n"
    two_hosts.restart_nova_compute(project.admin, shared_memory)
    servers = {protocol: create(project, protocol) for protocol in ("NFS", "CEPHFS")}
    nfs, cephfs = running = [GuestWithShare(*server, protocol) for protocol, server in servers.items()]

    with two_hosts.without_options():  # Kilonova refuses file_backed_memory, and needs it for no share
        take_over(kilonova, running)
    nfs.operate("hard_reboot", "resize")
    wait_long(lambda: nfs.list_rules() == [ADDRESSES[nfs.server.host]], explain=nfs.list_rules)
    cephfs.operate("hard_reboot")
    cephfs.detach()
    assert cephfs.list_rules() == []

    give_back(kilonova, project, [nfs], f"{kilonova.name}_back")
    nfs.operate("hard_reboot")
    nfs.detach()
    wait_long(lambda: not nfs.list_rules(), explain=nfs.list_rules)
    assert not any("/nova/mnt/" in control("on", host, "cat", "/proc/mounts") for host in HOSTS)
    project.clear()
    two_hosts.restart_nova_compute(project.admin, "")


def test_guests_that_cannot_be_adopted_are_set_aside_while_their_host_serves_the_others(kilonova, project):
    two_hosts.restart_nova_compute(project.admin, "")
    mended, kept, other = running = guests.boot(project, ["plain"] * 3)
    for guest in running:
        if guest.server.host != "host1":
            guest.operate("migrate_live")
    assert len(list_hybrid_links("host1")) == 9
    leftover = str(uuid4())

    def damage():
        control("on", "host1", "mkdir", *(f"{INSTANCES}/{guest.server.id}_resize" for guest in (mended, kept)))
        control("on", "host1", "sh", "-c", 'echo "$0" | virsh define /dev/stdin', LEFTOVER.format(leftover))

    def list_set_aside():
        rows = sql(f"SELECT instance_uuid FROM {kilonova.name}_cell1.set_aside_guests WHERE host = 'host1'")
        return {uuid for (uuid,) in rows}

    def describe(guest):
        return virsh("host1", "dumpxml", guest.server.domain), control(
            "on", "host1", "ls", f"{INSTANCES}/{guest.server.id}"
        )

    before = describe(kept)
    take_over(kilonova, running, damage)
    assert list_set_aside() == {mended.server.id, kept.server.id, leftover}
    other.operate("hard_reboot")
    for user, reason in ((project.member, "An administrator can see"), (project.admin, "directory of a resize")):
        with pytest.raises(Refused, match=f"409 .*could not adopt it from Nova.*{reason}"):
            user.compute.delete(kept.server.path)
    two_hosts.finish(kilonova)

    control("on", "host1", "mv", f"{INSTANCES}/{mended.server.id}_resize", "/var/lib/nova")
    kilonova.stop("agent1")
    kilonova.start_agent("host1")
    assert list_set_aside() == {kept.server.id, leftover}
    for reconciler in ("guests", "ports", "allocations"):
        assert kept.server.id not in run("reconcile", reconciler)
    mended.operate("migrate_live", "hard_reboot")
    other.server.delete()
    assert len(list_hybrid_links("host1")) == 3
    assert (describe(kept), kept.server.show()["status"]) == (before, "ACTIVE")

    give_back(kilonova, project, [mended, kept], f"{kilonova.name}_back")
    assert describe(kept) == before
    virsh("host1", "undefine", leftover)
    control("on", "host1", "rmdir", f"{INSTANCES}/{kept.server.id}_resize")
    kept.operate("hard_reboot")
    mended.operate("migrate_live")
