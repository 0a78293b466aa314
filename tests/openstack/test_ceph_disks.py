"""Servers whose local disks are in Ceph. The fixture `project` also looks for RBD images that are left over."""

import json
import os
import re
import time
import uuid

import pytest

from tests.openstack import ceph
from tests.openstack.access import HOSTS, agents_with, control, failed, other_host, output, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import BOOT_ID, MIGRATE
from tests.openstack.random_kills import assert_kills_lose_nothing

pytestmark = pytest.mark.ceph
EPHEMERAL = {"OS-FLV-EXT-DATA:ephemeral": 1}


@pytest.fixture(scope="module", autouse=True)
def raw_tiny(module_project, tmp_path_factory):
    """Gives the hosts `images_type = rbd`, and the project a raw `tiny` in Glance's store in Ceph."""
    project, raw = module_project, ceph.write_raw_tiny(tmp_path_factory.mktemp("images") / "tiny-raw")
    project.qcow2, project.tiny = project.tiny, ceph.upload(project.admin, raw, visibility="public")
    with agents_with(ceph.OPTIONS):
        yield raw
    project.admin.image.delete(f"/images/{project.tiny}")


def await_fault(server):
    wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
    return server.show()["fault"]["message"]


def await_last_event(project, server):
    """Return the server's last event, when its task has ended."""
    wait_long(lambda: server.show()["OS-EXT-STS:task_state"] is None, explain=server.show)
    compute, path = project.admin.compute, f"{server.path}/os-instance-actions"
    request = compute.get(path)["instanceActions"][0]["request_id"]
    return compute.get(f"{path}/{request}")["instanceAction"]["events"][0]


def test_all_disks_are_in_ceph_and_moves_copy_none(project):
    small, large = project.new_flavor(swap=16, **EPHEMERAL), project.new_flavor(disk=2, swap=32, **EPHEMERAL)
    server = project.boot(flavorRef=small, config_drive=True)
    assert ceph.list_disks(server) == ["disk", "disk.config", "disk.eph0", "disk.swap"]
    assert ceph.describe(f"vms/{server.id}_disk")["parent"]["image"] == project.tiny
    assert (
        control("on", server.host, "find", "/var/lib/kilonova-compute/instances/" + server.id, "-name", "disk*") == ""
    )
    sums, root, boot_id = (server.fill(), server.fill("/dev/vdb")), ceph.get_root_id(server), server.run(BOOT_ID)

    def check(host, gib):
        assert (server.host, ceph.get_root_id(server)) == (host, root)
        assert (server.checksum(), server.checksum("/dev/vdb")) == sums
        sizes = server.run("blockdev --getsize64 /dev/vda; blockdev --getsize64 /dev/vdc").split()
        assert sizes == [str(gib << 30), str(gib << 24)]
        if server.show()["status"] == "ACTIVE":
            assert_no_leftovers(project)

    first, second, blocked = server.host, other_host(server.host), output("ceph", "osd", "blocklist", "ls")
    server.act("os-migrateLive", MIGRATE, user=project.admin)
    assert server.run(BOOT_ID) == boot_id
    check(second, 1)

    server.act("resize", {"flavorRef": large}, then="VERIFY_RESIZE")
    server.booted("VERIFY_RESIZE")
    check(first, 2)
    server.fill()
    server.fill("/dev/vdb")
    server.act("revertResize")
    server.booted()
    check(second, 1)

    server.act("resize", {"flavorRef": large}, then="VERIFY_RESIZE")
    server.booted("VERIFY_RESIZE").act("confirmResize")
    server.act("reboot", {"type": "HARD"})
    server.booted()
    check(first, 2)
    assert output("ceph", "osd", "blocklist", "ls") == blocked


def test_a_snapshot_stays_in_ceph_and_outlives_its_server(project):
    server = project.boot()
    checksum, image = server.fill(), server.snapshot()
    server.fill()
    shown = project.member.image.get(f"/images/{image}")
    assert (shown["stores"], shown["disk_format"], shown["size"]) == ("ceph", "raw", 1 << 30)
    wait_long(lambda: project.member.image.get(f"/images/{image}")["os_hash_value"])  # Glance reads the clone
    server.delete()
    assert "parent" not in (flat := ceph.describe(f"images/{image}@snap"))
    assert "object-map" in flat["features"]
    copy = project.boot(imageRef=image)
    assert (copy.checksum(), ceph.describe(f"vms/{copy.id}_disk")["parent"]["image"]) == (checksum, image)


@pytest.mark.parametrize("detached", [False, True], ids=["copying", "detaching"])
def test_a_snapshot_keeps_its_data_if_its_flattening_is_interrupted(project, detached):
    server = project.boot()
    checksum, log = server.fill(), ceph.ETC.parent / f"log/kn-agent{server.host[-1]}.log"
    with ceph.failing_flatten():
        image = server.snapshot()
        wait_long(lambda: f"A snapshot of guest {server.id} may still depend on its disk" in log.read_text())
    expected = wait_long(lambda: project.member.image.get(f"/images/{image}")["checksum"])  # read through the parent
    if detached:
        ceph.remove_from_parents_children(image)
    output("rbd", "clone", f"vms/{server.id}_disk@image-{image}", other := f"images/operators-{image}")
    server.delete()
    assert "parent" not in ceph.describe(other)
    assert "object-map" in ceph.describe(other)["features"]  # this was its first flatten
    output("rbd", "rm", "--no-progress", other)
    assert "parent" not in ceph.describe(f"images/{image}@snap")
    assert output("sh", "-c", f"rbd export --no-progress images/{image}@snap - | md5sum").split()[0] == expected
    assert project.boot(imageRef=image).checksum() == checksum


def test_boot_and_snapshot_of_a_ten_times_larger_image_move_no_data(project, raw_tiny, tmp_path):
    """Prints the times. Asserts what they follow from: nothing is downloaded, and the new disk is nearly empty."""
    flavor = project.new_flavor(disk=3)
    for factor in (1, 10):
        raw = ceph.write_raw_tiny(tmp_path / f"tiny-{factor}")
        with raw.open("ab") as file:
            file.write(os.urandom((factor - 1) * raw_tiny.stat().st_size))
        project.images.add(image := ceph.upload(project.member, raw))
        began = time.monotonic()
        server = project.create(imageRef=image, flavorRef=flavor).becomes("ACTIVE")
        active = time.monotonic()
        (usage,) = json.loads(output("rbd", "du", "--format=json", f"vms/{server.id}_disk"))["images"]
        server.booted()
        booted = time.monotonic()
        snapshot = server.snapshot()
        print(
            f"{raw.stat().st_size >> 20} MiB: boot {active - began:.1f} s, snapshot {time.monotonic() - booted:.1f} s"
        )
        assert usage["used_size"] <= raw_tiny.stat().st_size
        assert (list_transfers(image), list_transfers(snapshot)) == (["PUT"], [])
        server.delete()


def list_transfers(image):
    """The methods of the requests that Glance has had for an image's data."""
    return re.findall(rf"(\w+) /images/{image}/file", (ceph.ETC.parent / "log/glance.log").read_text())


def test_images_that_cannot_be_cloned_are_copied(project, raw_tiny):
    """Glance copies a raw image to its store in Ceph. The host converts a qcow2 image, and uploads its snapshots."""
    project.images.add(image := ceph.upload(project.member, raw_tiny, store="files"))
    cloned, converted = project.boot(imageRef=image), project.boot(imageRef=project.qcow2)
    assert ceph.describe(f"vms/{cloned.id}_disk")["parent"]["image"] == image
    assert "parent" not in ceph.describe(f"vms/{converted.id}_disk")
    checksum = converted.fill()
    cloned.act("rebuild", {"imageRef": converted.snapshot()})
    assert cloned.booted().checksum() == checksum


def test_shelve_rescue_and_rebuild(project):
    server = project.boot()
    checksum = server.fill()
    server.act("shelve", then="SHELVED_OFFLOADED")
    assert_no_leftovers(project)
    server.act("unshelve")
    assert server.booted().checksum() == checksum
    assert "parent" not in ceph.describe(f"vms/{server.id}_disk")

    server.act("rescue", {}, then="RESCUE")
    assert server.booted("RESCUE").read("/random") == ""
    assert ceph.list_disks(server) == ["disk", "disk.rescue"]
    server.act("unrescue")
    assert server.booted().checksum() == checksum
    assert_no_leftovers(project)

    server.act("rebuild", {"imageRef": project.tiny})
    assert server.booted().read("/random") == ""


def test_an_evacuation_keeps_the_data_and_the_old_host_cannot_write(project):
    """The old guest still runs: its host is only cut off, for longer than Ceph remembers its clients."""
    server = project.boot(flavorRef=project.new_flavor(**EPHEMERAL))
    sums, source, domain = (server.fill(), server.fill("/dev/vdb")), server.host, server.domain
    server.act("reboot", {"type": "HARD"})  # so that QEMU has no lock on the ephemeral disk
    server.booted()
    qemu = control("on", source, "cat", f"/run/libvirt/qemu/{domain}.pid")

    def write_from_old_host():
        command = 'qemu-io -d /machine/peripheral/virtio-disk{}/virtio-backend "write -P 7 0 1M"'
        for disk in (0, 1):
            virsh(source, "qemu-monitor-command", "--hmp", domain, command.format(disk))

    with failed(project, source):
        control("on", source, "kill", "-STOP", qemu)
        try:
            wait_long(lambda: "Watchers: none" in output("rbd", "status", f"vms/{server.id}_disk.eph0"))
            server.act("evacuate", {}, then="SHUTOFF", user=project.admin)
        finally:
            control("on", source, "kill", "-CONT", qemu)
        write_from_old_host()
        assert control("on", source, "grep", "-c", "write failed", f"/var/log/libvirt/qemu/{domain}.log") == "2"
        server.act("os-start")
        assert server.booted().host == other_host(source)
    assert_no_leftovers(project)
    assert (server.checksum(), server.checksum("/dev/vdb")) == sums


def test_a_host_without_ceph_does_not_take_the_server(project):
    server = project.boot()
    checksum, source = server.fill(), server.host
    with agents_with("[libvirt]\nimages_type = qcow2", [other_host(source)]):
        project.admin.compute.post(f"{server.path}/action", {"os-migrateLive": MIGRATE})
        assert await_last_event(project, server)["result"] == "Error"
        with failed(project, source):
            project.admin.compute.post(f"{server.path}/action", {"evacuate": {}})
            assert "does not have images_type = rbd" in await_fault(server)
    project.member.compute.post(f"{server.path}/action", {"reboot": {"type": "HARD"}})
    wait_long(lambda: server.show()["status"] == "ACTIVE", explain=server.show)
    assert (server.booted().host, server.checksum()) == (source, checksum)


def test_a_missing_disk_is_an_error_on_every_host(project):
    server = project.boot()
    server.act("os-stop", then="SHUTOFF")
    output("rbd", "rename", f"vms/{server.id}_disk", "vms/aside")
    try:
        project.member.compute.post(f"{server.path}/action", {"reboot": {"type": "HARD"}})
        assert "root disk is missing" in await_fault(server)
        with failed(project, server.host):
            project.admin.compute.post(f"{server.path}/action", {"evacuate": {}})
            assert await_last_event(project, server)["result"] == "Error"
            assert "root disk is missing" in await_fault(server)
        assert ceph.list_disks(server) == []
    finally:
        output("rbd", "rename", "vms/aside", f"vms/{server.id}_disk")


@pytest.mark.parametrize(("outage", "reason"), [(ceph.full_pool, "is full"), (ceph.unreachable, "Ceph is unreachable")])
def test_an_outage_of_ceph_gives_a_clear_fault_and_loses_nothing(project, outage, reason):
    server, doomed = project.boot(), project.boot()
    checksum = server.fill()
    with outage():
        new = project.create()
        project.member.compute.post(f"{server.path}/action", {"createImage": {"name": "snapshot"}})
        assert await_last_event(project, server)["result"] == "Error"
        assert server.show()["status"] == "ACTIVE"
        assert reason in await_fault(new)
        if outage is ceph.full_pool:  # deleting servers is how users free space
            doomed.delete()
    assert server.checksum() == checksum


def test_an_agent_warns_at_its_start_if_libvirt_lacks_the_secret():
    log, secret = ceph.ETC.parent / "log/kn-agent1.log", str(uuid.uuid4())
    assert "cannot start without secret" not in log.read_text().rpartition("== started")[2]
    with agents_with(f"[libvirt]\nrbd_secret_uuid = {secret}", ["host1"]):
        assert f"guests in Ceph cannot start without secret {secret}" in log.read_text()


def test_the_hosts_report_the_size_of_the_cluster(project):
    total = json.loads(output("ceph", "df", "--format=json"))["stats"]["total_bytes"] >> 30
    placement = project.admin.placement
    for host in HOSTS:
        (provider,) = placement.get(f"/resource_providers?name={host}")["resource_providers"]
        path = f"/resource_providers/{provider['uuid']}/inventories/DISK_GB"
        wait_long(lambda path=path: placement.get(path)["total"] == total)


def test_no_kill_loses_data_or_leaves_anything_behind(project):
    assert_kills_lose_nothing(project)
