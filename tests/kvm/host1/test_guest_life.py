"""The life of a guest with an iSCSI volume and an NFS volume, on a host whose agent runs as root."""

import pytest

from tests.kvm.guests import Guest
from tests.kvm.hosts import exclusive_nfs_server
from tests.openstack.access import wait_long
from tests.openstack.tpm import DEFINE, MARK, READ, succeeds


@pytest.fixture(scope="module")
def guest(project, host):
    with exclusive_nfs_server():
        yield Guest.start(project, host, ["iscsi", "nfs"])
        project.clear()


def test_a_guest_runs_under_kvm_confined_by_apparmor_on_the_kernel_datapath(guest, host):
    assert "Hypervisor detected: KVM" in guest.run("dmesg")
    process = host.run(f"ps -o user:20=,label= -p $(cat /run/libvirt/qemu/{guest.domain}.pid)")
    assert process.split() == ["libvirt-qemu", f"libvirt-{guest.id}", "(enforce)"]
    (port,) = guest.project.member.network.get(f"/ports?device_id={guest.id}")["ports"]
    datapath = host.run("ovs-dpctl show")
    assert datapath.startswith("system@ovs-system:")
    assert f"tap{port['id'][:11]}" in datapath


def test_an_iscsi_volume_with_one_path_is_extended(guest):
    assert guest.extend("iscsi", 2) == 2**30


def test_a_suspended_guest_continues(guest):
    before = guest.boot_id
    guest.act("suspend", then="SUSPENDED")
    guest.act("resume")
    assert guest.boot_id == before


def test_a_guest_whose_nfs_volume_has_a_snapshot_is_rescued(guest):
    """The volume becomes an overlay, whose backing file AppArmor must allow when QEMU next starts."""
    cinder = guest.project.member.volume
    snapshot = cinder.create("snapshot", volume_id=guest.typed["nfs"], force=True)["id"]

    def get_status():
        return cinder.get(f"/snapshots/{snapshot}")["snapshot"]["status"]

    wait_long(lambda: get_status() != "creating")
    assert get_status() == "available"
    guest.act("rescue", {}, then="RESCUE")
    guest.booted("RESCUE")
    assert guest.run("test ! -e /marker && mount -r /dev/vdb2 /mnt && cat /mnt/marker") == guest.markers["root"]
    guest.act("unrescue")
    guest.booted()


def test_a_rebuild_from_a_snapshot_restores_the_root_disk_and_keeps_the_volumes(guest):
    image, saved = guest.snapshot(), guest.markers["root"]
    guest.mark()
    guest.act("rebuild", {"imageRef": image})
    guest.booted().markers["root"] = saved


def test_a_uefi_guest_has_a_tpm(project, host):
    image = project.new_image(hw_firmware_type="uefi", hw_machine_type="q35")
    flavor = project.new_flavor({"hw:tpm_version": "2.0"}, ram=256)
    guest = Guest.start(project, host, imageRef=image, flavorRef=flavor)
    assert guest.run("cat /sys/firmware/efi/fw_platform_size") == "64"
    assert [succeeds(guest, command) for command in (READ, DEFINE, READ)] == [False, True, True]
    assert MARK.decode() not in host.run(f"cat -v /var/lib/libvirt/swtpm/{guest.id}/tpm2/tpm2-00.permall")
