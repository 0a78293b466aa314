"""A simulated host refuses the guests that a libvirt host refuses, and a simulated volume can become an image."""

import pytest

from kilonova.embedded.images.placeholders import BUILDERS
from tests.support.cloud import start_cloud
from tests.support.resources import (
    IMAGE,
    VOLUME,
    act,
    attach_volume,
    boot_bare,
    image,
    root_disk,
    root_volume,
    upload_image,
    volume,
    wait_for_latest_action,
    wait_for_status,
    wait_for_volume_status,
)

pytestmark = pytest.mark.slow(sample=6)
GIB = 1 << 30
UPLOAD = "os-volume_upload_image"


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with start_cloud(tmp_path_factory.mktemp("cloud"), hosts=2) as made:
        unlimited = {"instances": -1, "cores": -1, "ram": -1}
        made.admin.ok("PUT", f"/os-quota-sets/{made.demo.project}", {"quota_set": unlimited})
        made.admin.ok("PUT", f"/os-quota-sets/{made.demo.project}", {"quota_set": {"volumes": -1}}, service=VOLUME)
        yield made


@pytest.fixture
def demo(cloud):
    return cloud.demo


def upload_disk(client, gib, disk_format="qcow2", **properties):
    return upload_image(client, BUILDERS[disk_format](gib * GIB), disk_format=disk_format, **properties)


def create_flavor(cloud, disk=1, vcpus=1, **specs):
    name = f"f{len(cloud.admin.get('/flavors')['flavors'])}"
    made = cloud.admin.ok("POST", "/flavors", {"flavor": {"name": name, "ram": 256, "vcpus": vcpus, "disk": disk}})
    cloud.admin.ok("POST", f"/flavors/{made['flavor']['id']}/os-extra_specs", {"extra_specs": specs})
    return made["flavor"]["id"]


def get_fault(server):
    assert server["status"] == "ERROR"
    return server["fault"]["message"]


@pytest.mark.parametrize("disk_format", ["qcow2", "vmdk", "vdi", "vhd", "vhdx"])
def test_an_image_must_fit_into_the_root_disk_and_into_a_volume(cloud, demo, disk_format):
    large = upload_disk(demo, 5, disk_format)
    assert "needs a disk of 5368709120 bytes" in get_fault(boot_bare(demo, imageRef=large))
    assert boot_bare(demo, imageRef=large, flavorRef=create_flavor(cloud, disk=5))["status"] == "ACTIVE"
    body = {"volume": {"size": 4, "imageRef": large}}
    assert "needs 5 GB" in demo.refused(400, "POST", "/volumes", body, service=VOLUME)
    assert boot_bare(demo, imageRef="", block_device_mapping_v2=[root_volume(large)])["status"] == "ERROR"
    volume(demo, size=5, imageRef=large)


def test_a_root_disk_without_a_size_takes_any_image(cloud):
    flavor = create_flavor(cloud, disk=0)
    assert boot_bare(cloud.admin, imageRef=upload_disk(cloud.admin, 5), flavorRef=flavor)["status"] == "ACTIVE"


@pytest.mark.parametrize(
    ("properties", "words"),
    [
        ({"container_format": "ova"}, "container format is ova"),
        ({"disk_format": "ploop"}, "disk format ploop"),
        ({"hw_vif_model": "netfront"}, "hw_vif_model is 'netfront'"),
        ({"hw_disk_bus": "ide", "hw_machine_type": "q35"}, "no disk bus 'ide'"),
        ({"hw_video_ram": "64"}, "hw_video:ram_max_mb allows 0"),
        ({"hw_viommu_model": "intel", "hw_machine_type": "pc"}, "need a q35 machine"),
        ({"hw_machine_type": "Q 35"}, "hw_machine_type is"),
    ],
)
def test_a_server_of_an_unusable_image_ends_in_error(demo, properties, words):
    assert words in get_fault(boot_bare(demo, imageRef=upload_image(demo, **properties), networks="auto"))


@pytest.mark.parametrize(
    ("disks", "words"),
    [
        ([{"disk_bus": "fdc"}], "cannot be on the disk bus 'fdc'"),
        ([{"device_type": "cdrom", "disk_bus": "virtio"}], "cannot be on the disk bus 'virtio'"),
        ([{"disk_bus": "ide"}] * 5, "no place for another disk"),
    ],
)
def test_a_server_with_an_impossible_disk_ends_in_error(demo, disks, words):
    blank = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    mapping = [root_disk(image(demo)), *(blank | disk for disk in disks)]
    assert words in get_fault(boot_bare(demo, imageRef=image(demo), block_device_mapping_v2=mapping))


def test_a_rebuild_from_an_image_that_is_too_large_ends_in_error(demo):
    server = boot_bare(demo, imageRef=image(demo))
    act(demo, server, "rebuild", {"imageRef": upload_disk(demo, 2)})
    assert "needs a disk of" in get_fault(wait_for_status(demo, server, "ERROR"))


def test_a_resize_to_impossible_hardware_fails(cloud, demo):
    server = boot_bare(demo, imageRef=upload_image(demo, hw_machine_type="pc"))
    act(
        demo,
        server,
        "resize",
        {"flavorRef": create_flavor(cloud, **{"hw:watchdog_action": "reset", "quota:cpu_shares": "x"})},
    )
    cloud.settle()
    assert demo.get(f"/servers/{server['id']}")["server"]["flavor"] == server["flavor"]
    assert "Error" in dict(wait_for_latest_action(demo, server)[1]).values()


@pytest.mark.parametrize(
    ("gib", "properties"), [(17, {}), (1, {"hw_rescue_device": "cdrom", "hw_rescue_bus": "virtio"})]
)
def test_an_unusable_rescue_image_starts_nothing(cloud, demo, gib, properties):
    server = boot_bare(demo, imageRef=image(demo))
    act(demo, server, "rescue", {"rescue_image_ref": upload_disk(demo, gib, **properties)}, status=200)
    cloud.settle()
    assert demo.get(f"/servers/{server['id']}")["server"]["status"] != "RESCUE"


def test_a_volume_needs_a_free_place_on_the_bus(cloud, demo):
    server = boot_bare(demo, imageRef=upload_image(demo, hw_disk_bus="ide"))
    for _ in range(3):
        attach_volume(demo, server, volume(demo))
    path, fifth = f"/servers/{server['id']}/os-volume_attachments", volume(demo)
    demo.call("POST", path, {"volumeAttachment": {"volumeId": fifth}})
    cloud.settle()
    wait_for_volume_status(demo, fifth, "available")
    assert len(demo.get(path)["volumeAttachments"]) == 3
    wait_for_status(demo, server, "ACTIVE")


def test_a_paused_guest_gets_devices_and_keeps_them_until_it_continues(cloud, demo):
    server, disk = boot_bare(demo, imageRef=image(demo), networks="auto"), volume(demo)
    act(demo, server, "pause", until="PAUSED")
    attach_volume(demo, server, disk)
    path = f"/servers/{server['id']}"
    (port,) = demo.get(f"{path}/os-interface")["interfaceAttachments"]

    def detach_both():
        for device in (f"os-volume_attachments/{disk}", f"os-interface/{port['port_id']}"):
            demo.ok("DELETE", f"{path}/{device}", status=202)
            cloud.settle()
        volumes, ports = demo.get(f"{path}/os-volume_attachments"), demo.get(f"{path}/os-interface")
        return len(volumes["volumeAttachments"]), len(ports["interfaceAttachments"])

    assert detach_both() == (1, 1)
    wait_for_volume_status(demo, disk, "in-use")
    act(demo, server, "unpause", until="ACTIVE")
    assert detach_both() == (0, 0)
    wait_for_volume_status(demo, disk, "available")


@pytest.mark.parametrize(("agent", "status", "images"), [("yes", 202, ["active"]), ("no", 409, [])])
def test_a_new_password_and_a_frozen_snapshot_need_the_guest_agent(cloud, demo, agent, status, images):
    server = boot_bare(demo, imageRef=upload_image(demo, hw_qemu_guest_agent=agent, os_require_quiesce="yes"))
    act(demo, server, "changePassword", {"adminPass": "new"}, status=status, until="ACTIVE")
    act(demo, server, "createImage", {"name": server["id"]}, until="ACTIVE")
    assert [row["status"] for row in demo.get(f"/images?name={server['id']}", service=IMAGE)["images"]] == images


@pytest.mark.parametrize("disk_format", ["raw", "qcow2", "vhdx"])
def test_a_volume_becomes_an_image_that_needs_a_disk_of_its_size(cloud, demo, disk_format):
    source = volume(demo, size=3, imageRef=upload_image(demo, os_distro="debian", img_signature="x"))
    body = {UPLOAD: {"image_name": "built", "disk_format": disk_format}}
    made = demo.ok("POST", f"/volumes/{source}/action", body, service=VOLUME, status=202)[UPLOAD]["image_id"]
    shown = demo.get(f"/images/{made}", service=IMAGE)
    assert (shown["status"], shown["disk_format"], shown["os_distro"]) == ("active", disk_format, "debian")
    assert "img_signature" not in shown
    wait_for_volume_status(demo, source, "available")
    demo.refused(400, "POST", "/volumes", {"volume": {"size": 2, "imageRef": made}}, service=VOLUME)
    on_volume = [root_volume(made) | {"volume_size": 3}]
    assert boot_bare(demo, imageRef="", block_device_mapping_v2=on_volume)["status"] == "ACTIVE"
    assert boot_bare(demo, imageRef=made, flavorRef=create_flavor(cloud, disk=3))["status"] == "ACTIVE"
