"""Each kind of volume, on a host whose agent runs without root and uses multipath."""

from contextlib import contextmanager

import pytest

from tests.kvm.guests import Guest, root_volume
from tests.openstack.access import control, output, wait_long
from tests.openstack.barbican import volume_type


@pytest.fixture(scope="module")
def guest(project, host):
    return Guest.start(project, host, ["iscsi"])


@pytest.fixture(scope="module")
def neighbour(project, host):
    """A guest that boots from an NFS volume, and must keep its volumes whatever happens to those of the other."""
    return Guest.start(project, host, ["nvme"], **root_volume(project, "nfs"))


@pytest.fixture(scope="module")
def luks(project):
    with volume_type(project, luks=True, backend="iscsi") as made:
        yield made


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


def test_the_agent_is_not_root(guest, host):
    assert host.run("ps -o user= -p $(systemctl show -P MainPID kilonova-libvirt-agent)") == "kilonova"


@pytest.mark.parametrize("kind", ["nfs", "nvme"])
def test_a_volume_is_attached(guest, neighbour, kind):
    guest.add_volume(kind)


@pytest.mark.parametrize("kind", ["iscsi", "nvme"])
def test_a_volume_is_extended(guest, kind):
    assert guest.extend(kind, 2) == 2**30


def test_a_luks_volume_is_encrypted_extended_and_opened_again(guest, luks):
    volume = guest.add_volume(luks)
    stored = control(
        "on", "storage", "sh", "-c", f"dd if=/dev/iscsi/volume-{volume} bs=4M count=1 iflag=direct | tr -cd '[:print:]'"
    )
    assert stored.startswith("LUKS")
    assert guest.markers[volume[:20]] not in stored
    assert guest.extend(luks, 2) == 2**30
    guest.act("reboot", {"type": "HARD"})
    guest.booted()


def test_a_guest_works_on_without_one_path_and_its_volume_is_detached(guest, host):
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


def test_the_other_volumes_are_detached(guest, neighbour):
    for kind in list(guest.typed):
        guest.remove_volume(kind)
