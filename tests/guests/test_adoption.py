"""Adopts real domains, sets them aside, follows the remedies, and gives them back. `release` makes them Nova's."""

import re
from unittest.mock import Mock

import pytest
from msgspec import structs

from kilonova.bus.guest import Disk
from kilonova.disk_images import qemu_img
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import guest_secrets
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.host.set_aside import GuestSetAside
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.nova import adoption, inspection, release
from tests.guests.takeovers import HOST, takeover, tpm_spec

__all__ = ["takeover", "tpm_spec"]


def describe(host, domain):
    return domain.XMLDesc(), host.get_directory(domain.UUIDString()).list_files(), interfaces.list_taps(host)


def test_a_guest_stays_set_aside_over_restarts_until_its_obstacle_is_gone(hosts, takeover):
    good, bad, leftover = hosts.guest(), hosts.guest(vifs=(hosts.port(),)), hosts.guest(vifs=(hosts.port(),))
    _, *aside = takeover.boot(good, bad, leftover)
    aside[1].destroy()
    takeover.give_back()
    del takeover.specs[leftover.uuid]
    (obstacle := takeover.host.instances_path / f"{bad.uuid}_resize").mkdir()
    before = [describe(takeover.host, domain) for domain in aside]

    for _ in range(2):
        assert takeover.start_agent() == {bad.uuid, leftover.uuid}
        with takeover.open_driver() as driver:
            assert ([guest.server for guest in driver.guests(HOST)], driver.usage([HOST])[HOST].vcpus) == (
                [good.uuid],
                2,
            )
            driver.power(HOST, good.uuid, "shutdown", 0)
            with pytest.raises(GuestSetAside):
                driver.remove(HOST, bad.uuid, ())
            driver.remove(HOST, leftover.uuid, ())
        assert takeover.host.adopted.is_permanent
    assert [describe(takeover.host, domain) for domain in aside] == before

    obstacle.rename(takeover.state / "resize")
    takeover.run(re.findall("`(.*?)`", takeover.reasons[leftover.uuid])[-1])
    assert takeover.start_agent() == set()
    assert not adoption.is_due(takeover.host, is_first_start=False)
    assert domains.read_record(aside[0]).spec.uuid == bad.uuid
    takeover.host.get_directory(leftover.uuid).root_disk.unlink()


def test_a_guest_that_nova_has_changed_since_its_adoption_loses_its_records(hosts, takeover):
    (domain,) = takeover.boot(spec := hosts.guest())
    takeover.give_back()
    before = describe(takeover.host, domain)
    assert takeover.start_agent() == set()
    takeover.host.get_directory(spec.uuid).root_disk.write_bytes(b"no qcow2")
    assert takeover.start_agent() == {spec.uuid}
    assert takeover.reasons[spec.uuid].startswith("It cannot be inspected: ")
    assert len(inspection.inspect_host(takeover.host)[1]) == 1
    takeover.give_back()
    assert describe(takeover.host, domain) == before


def test_the_disk_that_a_resize_has_added_keeps_its_name(hosts, takeover):
    spec = hosts.guest(disks=(Disk("blank", "/dev/vdb", size=1, file_name="disk.local"),))
    takeover.boot(spec)
    takeover.give_back()
    assert takeover.start_agent() == set()
    directory = takeover.host.get_directory(spec.uuid)
    inode = (directory.path / "disk.local").stat().st_ino
    with takeover.open_driver() as driver:
        driver.remove(HOST, spec.uuid, (), keep="all")
        driver.start(HOST, structs.replace(spec, existing=True))
    assert [path.stat().st_ino for path in directory.path.glob("disk.[el]*")] == [inode]


@pytest.mark.parametrize(("before", "after"), [("raw", "qcow2"), ("qcow2", "raw")])
def test_disks_of_another_format_are_converted_once_the_guest_is_off(hosts, takeover, monkeypatch, before, after):
    takeover.change(images_type=before)
    (domain,) = takeover.boot(spec := hosts.guest(config_drive=True))
    takeover.change(images_type=after)
    ((_, _, remedy),) = release.find_obstacles(takeover.host)[1]
    assert remedy.startswith("Stop its server")
    domain.destroy()
    disk = takeover.host.get_directory(spec.uuid).root_disk
    qemu_img.convert(disk, before, original := takeover.state / "original", "raw")
    with monkeypatch.context() as patch:
        patch.setattr(release.device_paths, "update_definitions", Mock(side_effect=OSError("killed")))
        with pytest.raises(OSError, match="killed"):
            takeover.give_back()
    takeover.give_back()
    qemu_img.run("compare", "-f", "raw", "-F", after, original, disk)
    assert inspection.find_backend(takeover.host, domains.read_xml(domain)) == after
    domain.create()


@pytest.mark.parametrize("is_adopted", [True, False])
def test_nova_finds_the_key_of_a_tpm_that_kilonova_has_created(takeover, tpm_spec, is_adopted):
    if not is_adopted:
        takeover.host.adopted.delete()
    (domain,) = takeover.boot(tpm_spec)
    with takeover.open_driver() as driver:
        key = driver.choices(HOST, tpm_spec.uuid)["vtpm_secret_uuid"]
    assert any("key of its TPM" in row.problem for row in release.find_obstacles(takeover.host)[1]) != is_adopted
    domain.managedSave()
    takeover.give_back()
    connection = takeover.host.connection.get()
    assert connection.secretLookupByUsage(libvirt.VIR_SECRET_USAGE_TYPE_VTPM, tpm_spec.uuid).UUIDString() == key
    domain.create()

    assert takeover.start_agent() == set()
    with takeover.open_driver() as driver:
        driver.remove(HOST, tpm_spec.uuid, (), keep="all")
        driver.start(HOST, tpm_spec)
        driver.remove(HOST, tpm_spec.uuid, ())
    assert (takeover.host.keys.read.call_count, connection.listAllSecrets()) == (0, [])


def test_the_secret_of_a_guest_that_is_set_aside_is_not_swept(takeover, tpm_spec):
    takeover.boot(tpm_spec)
    takeover.give_back()
    takeover.specs.clear()
    assert takeover.start_agent() == {tpm_spec.uuid}
    with takeover.open_driver():
        assert guest_secrets.exists(takeover.host, tpm_spec.uuid, guest_secrets.TPM)
