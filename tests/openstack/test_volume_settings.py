"""What Cinder's connection_info and the request's device type change for a guest: discard, QoS limits and CD-ROMs."""

import json

from tests.openstack.access import output, wait_long
from tests.openstack.barbican import volume_type

MIB = 2**20


def get_used_bytes(volume):
    return json.loads(output("rbd", "du", "--format=json", f"one/volume-{volume}"))["images"][0]["used_size"]


def test_blocks_that_a_guest_discards_are_freed_in_ceph(project):
    server, volume = project.boot(), project.new_volume()
    disk = server.attach(volume)
    server.run(f"yes | dd of={disk} bs=1M count=16 iflag=fullblock conv=fsync")
    wait_long(lambda: get_used_bytes(volume) >= 16 * MIB)
    server.run(f"blkdiscard {disk}")
    wait_long(lambda: get_used_bytes(volume) == 0, explain=lambda: get_used_bytes(volume))


def test_a_front_end_limit_slows_the_guest_down_also_after_a_live_migration(project):
    def time_read():
        uptime = "cut -d' ' -f1 /proc/uptime"
        read = f"dd if={server.disk_of(volume)} of=/dev/null bs=128k count=40 iflag=direct"
        start, end = server.run(f"{uptime}; {read}; {uptime}").split()
        return float(end) - float(start)

    with volume_type(project, qos={"read_bytes_sec": str(MIB)}) as limited:
        server, volume = project.boot(), project.new_volume(volume_type=limited)
        server.attach(volume)
        assert time_read() > 4.5
        server.act("os-migrateLive", {"host": None, "block_migration": "auto"}, user=project.admin)
        assert time_read() > 4.5


def test_a_volume_of_the_type_cdrom_is_a_cd_rom(project):
    root = {"source_type": "image", "uuid": project.tiny, "destination_type": "local", "boot_index": 0}
    volume = {"source_type": "volume", "uuid": project.new_volume(), "destination_type": "volume"}
    server = project.boot(block_device_mapping_v2=[root, volume | {"device_type": "cdrom", "disk_bus": "scsi"}])
    wait_long(lambda: server.run("ls /sys/block").split().count("sr0"))
    assert server.run("cat /sys/block/sr0/device/type; blockdev --getsize64 /dev/sr0").split() == ["5", str(2**30)]
