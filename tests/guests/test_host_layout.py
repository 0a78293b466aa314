"""Domain names, the image cache, fixed hardware and the raw back end of the libvirt driver."""

import os
from contextlib import closing
from hashlib import sha1

import pytest
from msgspec.structs import replace

from kilonova.bus.guest import Disk, Image
from kilonova.core import ids
from kilonova.disk_images import qemu_img
from kilonova.disk_images.files import GIB, MIB
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.guest import domains, lifecycle, nova_metadata
from kilonova.virt.libvirt.storage import image_cache
from tests.guests.host_pairs import LiveMigrationRun, paired

HOSTS = "one", "two"


@pytest.fixture
def host(hosts):
    with closing(hosts.driver()) as driver:
        yield driver.hypervisor("one")
        hosts.clear(driver)


def test_a_domain_gets_its_instance_name_unless_that_is_taken_or_invalid(hosts, host):
    first, second = hosts.guest(instance_name="instance-0000002a"), hosts.guest(instance_name="instance-0000002a")
    assert [lifecycle.define(host, spec).name() for spec in (first, second)] == [
        first.instance_name,
        f"kn-{second.uuid}",
    ]
    for wanted, name in (("instance-0000002b", "instance-0000002b"), ("a/b\n", f"kn-{second.uuid}")):
        assert lifecycle.define(host, replace(second, instance_name=wanted)).name() == name


def test_novas_metadata_follows_the_ports_and_holds_any_name(hosts):
    with paired(hosts.driver()) as pair:
        spec, port = hosts.guest(name="<a>\x1b & ü"), hosts.port()
        pair.driver.start("one", spec, paused=True)
        pair.driver.attach("one", spec.uuid, port)
        names = {"": nova_metadata.NAMESPACE}
        instance = domains.read_xml(pair.domain("one", spec)).find("metadata").find("instance", names)
        assert instance.findtext("name", namespaces=names) == "<a> & ü"
        assert [element.get("uuid") for element in instance.iterfind("ports/port", names)] == [port.id]


def test_a_guest_whose_name_is_taken_on_the_destination_migrates_under_another(hosts):
    with paired(hosts.driver()) as pair:
        spec = pair.boot(hosts.guest(instance_name="instance-00000001"))
        lifecycle.define(pair.driver.hypervisor("two"), hosts.guest(instance_name=spec.instance_name))
        LiveMigrationRun(pair, spec).prepare().finish()
        assert (pair.domain("two", spec).name(), pair.domain("two", spec).isActive()) == (f"kn-{spec.uuid}", True)


def test_the_cache_has_novas_names_and_reuses_the_files_of_earlier_releases(hosts, host, monkeypatch):
    image = hosts.images.add(bytes(MIB)).id
    earlier = image_cache.fetch(host, image, name=image)
    monkeypatch.setattr(hosts.images, "image", None)
    cached = image_cache.fetch(host, image)
    assert (cached.name, os.path.samefile(cached, earlier)) == (sha1(image.encode()).hexdigest(), True)
    assert image_cache.list_cached_images(host).count(image) == 1


def test_a_qcow2_file_that_nova_has_cached_is_not_taken_for_raw(hosts, host):
    image = hosts.images.add(b"raw".ljust(MIB, b"\0")).id
    image_cache.get_path(host, image).parent.mkdir(exist_ok=True)
    qemu_img.create(image_cache.get_path(host, image_cache.get_name(image)), "qcow2", MIB)
    assert image_cache.fetch(host, image).read_bytes().startswith(b"raw")


def test_the_choices_of_one_host_give_the_same_hardware_on_another(hosts):
    spec = hosts.guest(strict=True)
    with paired(hosts.driver(), hw_machine_type=("x86_64=q35",)) as pair:
        lifecycle.define(pair.driver.hypervisor("one"), spec)
        choices = {key.removeprefix("image_"): value for key, value in pair.driver.choices("one", spec.uuid).items()}
    models = dict.fromkeys(("hw_disk_bus", "hw_video_model", "hw_vif_model"), "virtio")
    assert choices == models | {"hw_machine_type": "q35", "hw_cdrom_bus": "scsi"}
    with paired(hosts.driver()) as pair:
        domain = lifecycle.define(pair.driver.hypervisor("two"), replace(spec, image=Image(spec.image.id, choices)))
        assert "q35" in domains.read_xml(domain).find("os/type").get("machine")
        assert pair.driver.choices("two", spec.uuid) == {}


def test_raw_disks_stay_raw_whatever_the_guest_writes_and_the_host_says(hosts, tmp_path):
    spec = hosts.guest(disks=(Disk("image", boot_index=0), Disk("blank", "/dev/vdb", size=1)))
    qemu_img.run("create", "-qu", "-fqcow2", "-Fraw", "-b/etc/hostname", tmp_path / "header", "1M")
    header = (tmp_path / "header").read_bytes()
    with paired(hosts.driver(), images_type="raw") as pair:
        pair.boot(spec)
        with pair.file("one", spec, "disk.eph0").open("r+b") as disk:
            disk.write(header)
        pair.restart_agent(images_type="qcow2")
        LiveMigrationRun(pair, spec).prepare().finish()
        pair.driver.discard("two", spec.uuid, pair.resize("two", "one", replace(spec, root_gb=2)), "original", ())
        pair.driver.start("one", replace(spec, root_gb=2))
        pair.driver.snapshot("one", spec.uuid, image := ids.new_uuid())
        drivers = domains.read_xml(pair.domain("one", spec)).iterfind("devices/disk/driver")
        assert [driver.get("type") for driver in drivers] == ["raw", "raw"]
        assert pair.file("one", spec).stat().st_size == 2 * GIB
        with pair.file("one", spec, "disk.eph0").open("rb") as disk:
            assert disk.read(len(header)) == header
        pair.boot(hosts.guest(image=Image(image), root_gb=2))


def test_a_missing_ephemeral_disk_is_an_error(hosts, host):
    spec = hosts.guest(disks=(Disk("blank", "/dev/vdb", size=1),))
    lifecycle.define(host, spec)
    (host.get_directory(spec.uuid).path / "disk.eph0").unlink()
    with pytest.raises(GuestAborted, match="ephemeral disk /dev/vdb is missing"):
        lifecycle.start(host, spec)
