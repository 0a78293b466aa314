"""Server operations of an ordinary member. The fixture `project` checks for leaks after each test."""

import gzip
import hashlib
import random
from base64 import b64encode

import pytest

from tests.openstack.access import control, wait_long
from tests.openstack.leftovers import assert_no_leftovers, differences
from tests.openstack.project import MICRO

SCRIPT = "#!/bin/sh\necho grüße >/ran\n".encode()
BINARY = random.Random(0).randbytes(4096)


@pytest.fixture(params=["image", "volume"])
def server(request, project):
    """A guest with either kind of root disk, on which it has written /mark."""
    booted = project.boot(**(project.root_volume() if request.param == "volume" else {}))
    booted.write("/mark", "kept")
    return booted


@pytest.mark.parametrize("data", [SCRIPT, gzip.compress(SCRIPT)], ids=["plain", "compressed"])
def test_user_data_run_in_the_guest(project, data):
    """Neutron's metadata agent unpacks compressed data."""
    server = project.boot(user_data=b64encode(data).decode())
    assert f"metadata of {server.id} from the service" in server.console()
    assert server.read("/ran") == "grüße"


def test_binary_user_data_arrive_unchanged(project):
    server = project.boot(user_data=b64encode(BINARY).decode())
    assert server.run("sha256sum </run/user_data").split()[0] == hashlib.sha256(BINARY).hexdigest()


def test_a_volume_keeps_its_bytes_through_extend_retype_and_detach(project):
    server, volume, cinder = project.boot(), project.new_volume(volume_type="one"), project.member.volume
    disk = server.attach(volume)
    server.write(disk, "first")

    cinder.post(f"/volumes/{volume}/action", {"os-extend": {"new_size": 2}})
    wait_long(lambda: server.run(f"blockdev --getsize64 {disk}") == str(2 << 30))
    project.await_volume(volume, status="in-use", size=2)

    cinder.post(f"/volumes/{volume}/action", {"os-retype": {"new_type": "two", "migration_policy": "on-demand"}})
    project.await_volume(volume, status="in-use", volume_type="two")
    assert_no_leftovers(project)
    assert server.read(disk) == "first"
    assert "name='two/volume-" in control("on", server.host, "virsh", "dumpxml", server.domain)
    server.write(disk, "second")

    server.detach(volume)
    assert server.disk_of(volume) == ""
    assert_no_leftovers(project)
    other = project.boot()
    assert other.read(other.attach(volume)) == "second"


def test_a_volume_that_is_detached_during_its_retype_keeps_its_bytes(project):
    server, volume = project.boot(), project.new_volume(volume_type="one")
    server.write(server.attach(volume), "kept")
    retype = {"os-retype": {"new_type": "two", "migration_policy": "on-demand"}}
    project.member.volume.post(f"/volumes/{volume}/action", retype)
    actions = f"{server.path}/os-instance-actions"
    wait_long(lambda: project.member.compute.get(actions)["instanceActions"][0]["action"] == "swap_volume")
    assert project.volume(volume)["status"] == "retyping"

    server.detach(volume)
    project.await_volume(volume, status="available", volume_type="two")
    assert_no_leftovers(project)
    assert server.read(server.attach(volume)) == "kept"


def test_a_snapshot_boots_with_the_bytes_of_its_server(project, server):
    image = server.snapshot(min_disk="1")
    assert project.member.image.get(f"/images/{image}")["min_disk"] == 1
    server.write("/mark", "later")
    project.volumes.update(server.volumes)  # Cinder keeps a volume that has snapshots
    assert project.boot(imageRef=image).read("/mark") == "kept"


def test_a_rebuild_with_the_same_image_erases_only_the_root_disk(project, server):
    volume = project.new_volume()
    server.write(server.attach(volume), "data")
    server.act("rebuild", {"imageRef": project.tiny})
    server.booted()
    assert (server.read("/mark"), server.read(server.disk_of(volume))) == ("", "data")
    assert_no_leftovers(project)


def test_a_rebuild_takes_the_bytes_of_another_image(project, server):
    source = project.boot()
    source.write("/mark", "other")
    server.act("rebuild", {"imageRef": source.snapshot()})
    assert server.booted().read("/mark") == "other"
    assert_no_leftovers(project)


@pytest.mark.parametrize(("decision", "resized"), [("confirmResize", True), ("revertResize", False)])
def test_a_resize_keeps_the_disks(project, server, decision, resized):
    volume, host = project.new_volume(), server.host
    server.write(server.attach(volume), "data")
    memory = _memory(server)

    server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
    assert _memory(server.booted("VERIFY_RESIZE")) > memory
    server.act(decision)
    if not resized:
        server.booted()

    assert (_memory(server) > memory, server.host != host) == (resized, resized)
    assert (server.read("/mark"), server.read(server.disk_of(volume))) == ("kept", "data")
    assert_no_leftovers(project)


def _memory(server):
    """In steps of 32 MiB, since the kernel's own share differs between boots."""
    return round(int(server.run("grep MemTotal /proc/meminfo").split()[1]) / 32768)


def test_a_shelved_server_returns_with_its_disks(project, server):
    volume = project.new_volume()
    server.write(server.attach(volume), "data")
    server.act("shelve", then="SHELVED_OFFLOADED")
    assert_no_leftovers(project)
    server.act("unshelve")
    server.booted()
    assert (server.read("/mark"), server.read(server.disk_of(volume))) == ("kept", "data")
    assert_no_leftovers(project)


def test_deleting_a_server_keeps_the_members_own_port_and_volume(project):
    port, volume = project.new_port(), project.new_volume(imageRef=project.tiny)
    root = {"source_type": "volume", "destination_type": "volume", "uuid": volume, "boot_index": 0}
    fields = {"imageRef": "", "block_device_mapping_v2": [root], "networks": [{"port": port}]}
    first = project.boot(**fields)
    first.write("/mark", "kept")
    first.delete()
    assert_no_leftovers(project)

    assert project.boot(**fields).read("/mark") == "kept"


def test_the_search_for_leftovers_finds_them(project):
    port, volume = project.new_port(), project.new_volume()
    project.ports.clear()
    project.volumes.clear()
    control("on", "host1", "ip", "tuntap", "add", "tap00000000-00", "mode", "tap")
    try:
        assert differences(project) == [
            f"left over: port {port}",
            "left over: tap tap00000000-00 on host1",
            f"left over: volume {volume} available",
        ]
    finally:
        control("on", "host1", "ip", "link", "delete", "tap00000000-00")
        project.clear()
