"""Guests whose disks each hold a marker of their own."""

import uuid

from kilonova.tiny_image.build import PROPERTIES
from tests.kvm.hosts import Host
from tests.openstack.access import ETC, wait_long
from tests.openstack.project import BOOT_ID, Server

_READ = """echo 1 >/proc/sys/vm/drop_caches
read -r marker </marker; echo "root=$marker"
for disk in /sys/block/vd[b-z]; do
    [ -e $disk ] || continue
    read -r serial <$disk/serial
    read -r -n 99 marker </dev/${disk##*/}
    echo "$serial=$marker"
done
"""
_WRITE = """mark() {
    for disk in /sys/block/vd*; do
        read -r serial <$disk/serial
        [ "$serial" != $1 ] || echo $2 1<>/dev/${disk##*/}
    done
}
"""


class Guest(Server):
    """markers: what the guest has last written to each disk, by its serial number or as `root`.

    typed: its volumes by their type.
    """

    def __init__(self, project, server_id):
        super().__init__(project, server_id)
        self.markers, self.typed = {"root": None}, {}

    @classmethod
    def start(cls, project, host, volumes=(), **fields):
        """Boot a guest on a host, with new volumes of the given types, and mark its disks."""
        typed = {kind: project.new_volume(volume_type=kind) for kind in volumes}
        disks = [{"uuid": made, "source_type": "volume", "destination_type": "volume"} for made in typed.values()]
        if disks:
            root = {"uuid": project.tiny, "source_type": "image", "destination_type": "local", "boot_index": 0}
            fields["block_device_mapping_v2"] = [*fields.get("block_device_mapping_v2", [root]), *disks]
        host.await_enabled()
        guest = cls(project, project.create(host=host.name, **fields).id)
        guest.typed = typed
        guest.booted().mark(*typed.values())
        project.guests.append(guest)
        return guest

    @property
    def boot_id(self):
        return self.run(BOOT_ID)

    def mark(self, *new_volumes):
        """Write a new marker to each disk. So a later check also notices a write that went to another disk."""
        names = [*self.markers, *(volume[:20] for volume in new_volumes)]
        self.markers = {name: f"{self.id[:8]}-{name[:8]}-{uuid.uuid4().hex[:8]}" for name in names}
        writes = "".join(f"mark {name} {marker}\n" for name, marker in self.markers.items() if name != "root")
        self.run(f"{_WRITE}{writes}echo {self.markers['root']} >/marker; sync")

    def assert_own_markers(self):
        assert dict(line.split("=", 1) for line in self.run(_READ).splitlines()) == self.markers

    def add_volume(self, kind):
        self.typed[kind] = volume = self.project.new_volume(volume_type=kind)
        self.attach(volume)
        self.mark(volume)
        return volume

    def remove_volume(self, kind):
        volume = self.typed.pop(kind)
        self.detach(volume)
        del self.markers[volume[:20]]

    def extend(self, kind, size):
        """Extend an attached volume, and return by how many bytes the guest sees it grow."""
        volume = self.typed[kind]
        ask = f"blockdev --getsize64 {self.disk_of(volume)}"
        before = int(self.run(ask))
        self.project.member.volume.post(f"/volumes/{volume}/action", {"os-extend": {"new_size": size}})
        grown = wait_long(lambda: int(self.run(ask)) - before, interval=5)
        self.project.await_volume(volume, status="in-use", size=size)
        return grown

    def delete(self):
        super().delete()
        self.project.guests.remove(self)


def root_volume(project):
    """Return the fields of a server that boots from an iSCSI volume. Cinder cannot reach its device."""
    volume, storage = project.new_volume(volume_type="iscsi"), Host("storage")
    storage.copy(ETC.parent / "tiny.qcow2", "/tmp/tiny")
    storage.run(f"qemu-img convert -n -Oraw /tmp/tiny /dev/iscsi/volume-{volume}")
    for action in ({"os-set_bootable": {"bootable": True}}, {"os-set_image_metadata": {"metadata": PROPERTIES}}):
        project.member.volume.post(f"/volumes/{volume}/action", action)
    disk = {"uuid": volume, "source_type": "volume", "destination_type": "volume", "boot_index": 0}
    return {"imageRef": "", "block_device_mapping_v2": [disk]}


def assert_markers(project):
    """Check that each running guest shows its own markers and no other. Then they get new ones."""
    running = [guest for guest in project.guests if guest.show()["status"] == "ACTIVE"]
    for guest in running:
        guest.assert_own_markers()
    for guest in running:
        guest.mark()
