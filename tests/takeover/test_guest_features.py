"""Kilonova takes over running guests with special devices from Nova 34, operates them, and gives them back.

host1 plugs ports with hybrid bridges, and host2 without. Each test starts and ends with Nova.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from uuid import uuid4

import pytest

from tests.openstack.access import ADDRESSES, HOSTS, Refused, User, control, virsh, wait_long
from tests.openstack.barbican import Barbican, volume_type
from tests.openstack.project import new_project
from tests.takeover import guests, special_guests, two_hosts
from tests.takeover.deployment import Kilonova, sql
from tests.takeover.special_guests import GuestWithKeys, GuestWithShare, create, create_with_tpm
from tests.takeover.two_hosts import give_back, take_over

INSTANCES = "/var/lib/nova/instances"
RAW_DISKS = "[DEFAULT]\nuse_cow_images = false\n[libvirt]\nimages_type = flat\n"
SHARED_MEMORY = (
    "[DEFAULT]\nram_allocation_ratio = 1.0\nreserved_host_memory_mb = 0\n[libvirt]\nfile_backed_memory = 8192\n"
)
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


def list_hybrid_links(host, prefixes=("qbr", "qv")):
    return [name for name in control("on", host, "ls", "/sys/class/net").split() if name.startswith(prefixes)]


def in_parallel(*functions):
    """Return the results of functions that each work on a guest of their own."""
    with ThreadPoolExecutor(len(functions)) as pool:
        return [future.result() for future in [pool.submit(function) for function in functions]]


def stop_and_resize(guest):
    """The state of its TPM is then in its directory until it starts."""
    guest.server.act("os-stop", then="SHUTOFF")
    guest.server.act("resize", {"flavorRef": guest.larger.pop(0)}, then="VERIFY_RESIZE")
    guest.server.act("confirmResize", then="SHUTOFF")
    return guest


@pytest.fixture
def luks(project):
    with volume_type(project, luks=True) as made:
        yield made


def on_host1(guest):
    if guest.server.host != "host1":
        guest.operate("migrate_live")
    return guest


def describe(guest):
    files = control("on", "host1", "ls", f"{INSTANCES}/{guest.server.id}")
    return virsh("host1", "dumpxml", guest.server.domain), files


def list_set_aside(kilonova):
    return {uuid for (uuid,) in sql(f"SELECT guest_uuid FROM {kilonova.name}_cell1.set_aside_guests")}


def test_guests_that_cannot_be_adopted_are_set_aside_while_their_host_serves_the_others(kilonova, project, luks):
    two_hosts.restart_nova_compute(project.admin, "")
    mended, kept, other = running = in_parallel(
        lambda: on_host1(GuestWithKeys(*create_with_tpm(project, "host"), luks)),
        *[lambda: on_host1(*guests.boot(project, ["plain"]))] * 2,
    )
    leftover, before = str(uuid4()), describe(kept)
    assert len(list_hybrid_links("host1")) == 9

    def damage():
        control("on", "host1", "mkdir", *(f"{INSTANCES}/{guest.server.id}_resize" for guest in (mended, kept)))
        control("on", "host1", "sh", "-c", 'echo "$0" | virsh define /dev/stdin', LEFTOVER.format(leftover))

    take_over(kilonova, running, damage)
    assert list_set_aside(kilonova) == {mended.server.id, kept.server.id, leftover}
    for user, reason in ((project.member, "An administrator can see"), (project.admin, "directory of a resize")):
        with pytest.raises(Refused, match=f"409 .*could not adopt it from Nova.*{reason}"):
            user.compute.delete(kept.server.path)
    other.server.delete()
    assert len(list_hybrid_links("host1")) == 6
    two_hosts.finish(kilonova)

    control("on", "host1", "mv", f"{INSTANCES}/{mended.server.id}_resize", "/var/lib/nova")
    kilonova.stop("agent1")
    kilonova.start_agent("host1")
    assert list_set_aside(kilonova) == {kept.server.id, leftover}
    new, _ = in_parallel(
        lambda: GuestWithKeys(*create_with_tpm(project, "host"), luks),
        lambda: mended.operate("migrate_live", "hard_reboot"),
    )
    assert (describe(kept), kept.server.show()["status"]) == (before, "ACTIVE")

    give_back(kilonova, project, [mended, kept, new], f"{kilonova.name}_back")
    assert describe(kept) == before
    virsh("host1", "undefine", leftover)
    control("on", "host1", "rmdir", f"{INSTANCES}/{kept.server.id}_resize")
    in_parallel(*(partial(guest.operate, "migrate_live", "update_ports", "hard_reboot") for guest in (mended, new)))
    kept.assert_intact()
    project.clear()
    wait_long(lambda: not any(map(special_guests.list_secrets, HOSTS)))
    assert Barbican.of_member(project).list() == []


def test_shares_and_the_disk_that_a_resize_has_added_keep_their_data(kilonova, project):
    two_hosts.restart_nova_compute(project.admin, SHARED_MEMORY)
    nfs, cephfs, local, keys = running = in_parallel(
        lambda: GuestWithShare(*create(project, "nfs"), "NFS"),
        lambda: GuestWithShare(*create(project, "cephfs"), "CEPHFS"),
        lambda: special_guests.resize_to_ephemeral(*create(project, "local")[:2]),
        lambda: GuestWithKeys(*create_with_tpm(project, "host")),
    )
    assert "/disk.local" in virsh(local.server.host, "domblklist", local.server.domain)

    with two_hosts.without_options():  # Kilonova refuses file_backed_memory, and needs it for no share
        take_over(kilonova, running)
    without_disk, *_ = in_parallel(
        lambda: on_host1(special_guests.resize_to_ephemeral(*create(project, "no-local")[:2])),
        lambda: nfs.operate("hard_reboot", "resize"),
        lambda: cephfs.operate("hard_reboot") or cephfs.detach(),
        lambda: local.operate("migrate_live", "resize"),
        keys.server.delete,
    )
    wait_long(lambda: nfs.list_rules() == [ADDRESSES[nfs.server.host]], explain=nfs.list_rules)
    assert cephfs.list_rules() == []
    assert (Barbican.of_member(project).list(), *map(special_guests.list_secrets, HOSTS)) == ([], [], [])

    give_back(kilonova, project, [nfs, local], f"{kilonova.name}_back")
    in_parallel(*(partial(guest.operate, "hard_reboot") for guest in (nfs, local, without_disk)))
    nfs.detach()
    wait_long(lambda: not nfs.list_rules(), explain=nfs.list_rules)
    assert not any("/nova/mnt/" in control("on", host, "cat", "/proc/mounts") for host in HOSTS)


def test_nova_starts_the_guests_whose_ports_kilonova_has_plugged(kilonova, project):
    two_hosts.restart_nova_compute(project.admin, "")
    before = [list_hybrid_links(host, ("qbr", "qv", "tap")) for host in HOSTS]
    take_over(kilonova, [])
    running, suspended, stopped, plain = made = guests.boot(project, ["plain"] * 4)
    in_parallel(*(partial(on_host1, guest) for guest in made[:3]))
    if plain.server.host == "host1":
        plain.operate("migrate_live")
    in_parallel(*(partial(guest.operate, "suspend_and_resume", "hard_reboot") for guest in (running, plain)))
    suspended.server.act("suspend", then="SUSPENDED")
    stopped.server.act("os-stop", then="SHUTOFF")

    give_back(kilonova, project, [running, plain], f"{kilonova.name}_back")
    in_parallel(
        *(partial(guest.operate, "suspend_and_resume", "stop_and_start") for guest in (running, plain)),
        lambda: suspended.operate("resume", "hard_reboot"),
        lambda: stopped.operate("start"),
    )
    project.clear()
    wait_long(lambda: [list_hybrid_links(host, ("qbr", "qv", "tap")) for host in HOSTS] == before)


def test_tpms_encrypted_volumes_and_raw_disks_keep_their_keys_and_data(kilonova, project):
    two_hosts.restart_nova_compute(project.admin, RAW_DISKS)
    with volume_type(project, luks=True) as luks:
        of_host, of_user, disks = running = in_parallel(
            lambda: GuestWithKeys(*create_with_tpm(project, "host"), luks),
            lambda: GuestWithKeys(*create_with_tpm(project, "user")),
            lambda: guests.boot(project, ["disks"])[0],
        )
        assert "type='qcow2'" not in virsh(disks.server.host, "dumpxml", disks.server.domain)

        take_over(kilonova, running)
        new, stopped, *_ = in_parallel(
            lambda: GuestWithKeys(*create_with_tpm(project, "host"), luks),
            lambda: stop_and_resize(GuestWithKeys(*create_with_tpm(project, "user"))),
            lambda: of_host.operate("migrate_live", "hard_reboot", "reattach"),
            lambda: of_user.operate("suspend_and_resume", "resize", "stop_and_start"),
            lambda: disks.operate("migrate_live", "snapshot", "hard_reboot"),
        )

        give_back(kilonova, project, [*running, new], f"{kilonova.name}_back")
        in_parallel(
            lambda: new.operate("migrate_live", "update_ports", "hard_reboot", "reattach"),
            lambda: stopped.operate("start"),
            lambda: of_host.operate("migrate_live", "update_ports", "hard_reboot"),
            lambda: of_user.operate("suspend_and_resume", "resize"),
            lambda: disks.operate("migrate_live", "update_ports", "resize"),
        )
    wait_long(lambda: not any(map(special_guests.list_secrets, HOSTS)))
    assert Barbican.of_member(project).list() == []
    wait_long(lambda: not list_hybrid_links("host1"), explain=lambda: list_hybrid_links("host1"))
