"""Kilonova takes over from Nova 34 on two hosts with running QEMU guests, operates them, and gives them back.

The tests run in order: each starts with the Nova that the one before has left.
"""

import os

import pytest

from tests.openstack import ceph
from tests.openstack.access import wait_long
from tests.openstack.project import new_project
from tests.takeover import guests, two_hosts
from tests.takeover.deployment import Kilonova, checksum_databases
from tests.takeover.two_hosts import give_back, take_over

OPERATIONS = ("migrate_live", "snapshot", "hard_reboot", "resize")
"""The first two meet the domain as the other service has defined it."""


@pytest.fixture
def project(tmp_path):
    if os.environ.get("KILONOVA_TEST_VARIANT") != "takeover":
        pytest.skip("This needs Nova on two libvirt hosts: make test-takeover")
    with new_project(tmp_path) as made:
        yield made


def checksum_nova(name):
    return checksum_databases(name, f"{name}_api", f"{name}_cell0")


def delete_and_keep_own_port(project, guest):
    (own,) = project.ports & {port["id"] for port in list_ports(project, guest)}
    (created,) = {port["id"] for port in list_ports(project, guest)} - {own}
    guest.server.delete()
    wait_long(lambda: project.member.network.lacks(f"/ports/{created}"))
    assert project.member.network.get(f"/ports/{own}")["port"]["device_id"] == ""


def list_ports(project, guest):
    return project.member.network.get(f"/ports?device_id={guest.server.id}")["ports"]


def test_guests_with_files_a_volume_and_uefi_while_placement_stays(project):
    idle, doomed, *running = guests.boot(project, ["plain", "disks", "disks", "volume", "uefi"])
    boots = running[-1].count_boots()

    attempt = Kilonova("attempt")
    take_over(attempt, running)
    two_hosts.assert_nova_compute_is_locked_out("host1")
    two_hosts.assert_agent_refuses_another_hosts_file(attempt)
    attempt.stop()
    two_hosts.start_nova(project.admin, "nova", placement=False)
    doomed.operate("hard_reboot")
    doomed.server.act("os-stop", then="SHUTOFF")
    idle.server.act("suspend", then="SUSPENDED")

    kilonova = Kilonova("first")
    take_over(kilonova, running)
    original = checksum_nova("nova")
    idle.operate("resume")
    idle.server.act("suspend", then="SUSPENDED")
    doomed.operate("start", "resize")
    delete_and_keep_own_port(project, doomed)
    for guest in running:
        guest.operate(*OPERATIONS)
    assert running[-1].count_boots() == boots + 2, "the UEFI variables were not kept"
    running += guests.boot(project, ["disks"])
    kilonova.stop("agent2")
    assert checksum_nova("nova") == original
    two_hosts.assert_nova_compute_is_locked_out("host2")
    kilonova.start_agent("host2")
    two_hosts.finish(kilonova)

    give_back(kilonova, project, running, "second")
    idle.operate("resume")
    for guest in running:
        guest.operate(*OPERATIONS)
    delete_and_keep_own_port(project, running[0])


def test_guests_with_disks_in_ceph_while_placement_is_replaced(project, tmp_path):
    two_hosts.restart_nova_compute(project.admin, ceph.OPTIONS)
    project.tiny = ceph.upload(project.member, ceph.write_raw_tiny(tmp_path / "tiny.raw"))
    running = guests.boot(project, ["disks"])
    root = ceph.get_root_id(running[0].server)

    kilonova = Kilonova("third", placement=True)
    take_over(kilonova, running)
    running[0].operate(*OPERATIONS)
    running += guests.boot(project, ["disks"])

    give_back(kilonova, project, running, "fourth")
    for guest in running:
        guest.operate(*OPERATIONS)
    assert ceph.get_root_id(running[0].server) == root
    for guest in running:
        delete_and_keep_own_port(project, guest)
        wait_long(lambda guest=guest: not ceph.list_disks(guest.server))
