"""Kilonova takes over a KVM guest with dedicated hardware and one with iSCSI and NFS volumes, and gives them back."""

import os

import pytest

from tests.kvm.guests import Guest, assert_markers
from tests.kvm.hosts import Host
from tests.openstack.access import ETC, HOSTS, wait_long
from tests.openstack.project import new_project
from tests.takeover import two_hosts
from tests.takeover.deployment import Kilonova

PINNED = {"hw:cpu_policy": "dedicated"}
HARDWARE = "grep -E 'vcpupin|<page |<hostdev'"


@pytest.fixture
def project(tmp_path):
    if os.environ.get("KILONOVA_TEST_VARIANT") != "takeover-kvm":
        pytest.skip("This needs Nova on the emulated KVM hosts: make takeover-kvm")
    with new_project(tmp_path) as made:
        made.guests = []
        # For the config drive, Nova's default is a controller that the guest's kernel has no driver for.
        made.admin.image.set_property(made.tiny, "hw_scsi_model", "virtio-scsi")
        yield made


def hard_reboot(project):
    for guest in project.guests:
        guest.act("reboot", {"type": "HARD"})
    for guest in project.guests:
        guest.booted()
    assert_markers(project)


def assert_no_room(project, specs):
    server = project.create(flavorRef=project.new_flavor(specs))
    wait_long(lambda: server.show()["status"] != "BUILD")
    assert "No valid host" in server.show()["fault"]["message"]
    server.delete()


def test_dedicated_hardware_and_volumes_stay_with_their_guests(project):
    first, second = map(Host, HOSTS)
    specs = PINNED | {"hw:mem_page_size": "large", "pci_passthrough:alias": "disk:1"}
    dedicated = Guest.start(project, first, flavorRef=project.new_flavor(specs))
    dedicated.markers["device"] = (ETC.parent / "machines/device").read_text().partition("\n")[0]
    with_volumes = Guest.start(project, second, volumes=("iscsi", "nfs"))
    describe = f"virsh dumpxml {dedicated.domain} | {HARDWARE}"
    hardware, boots = first.run(describe), [guest.boot_id for guest in project.guests]

    two_hosts.take_over(kilonova := Kilonova("first"), [])
    assert [guest.boot_id for guest in project.guests] == boots
    assert_markers(project)
    assert_no_room(project, PINNED)
    assert_no_room(project, {"pci_passthrough:alias": "disk:1"})
    with_volumes.remove_volume("nfs")
    assert ":/volumes" not in second.run("cat /proc/mounts")
    with_volumes.add_volume("nfs")
    hard_reboot(project)
    assert first.run(describe) == hardware

    boots = [guest.boot_id for guest in project.guests]
    two_hosts.give_back(kilonova, project, [], "second")
    assert [guest.boot_id for guest in project.guests] == boots
    assert_no_room(project, PINNED)
    hard_reboot(project)
    assert first.run(describe) == hardware
    for kind in ("iscsi", "nfs"):
        with_volumes.remove_volume(kind)
    assert second.run("ls /sys/class/iscsi_session; grep :/volumes /proc/mounts || true") == ""
