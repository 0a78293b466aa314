"""The libvirt driver deletes only what it has made, and replaces no disk that is missing."""

from __future__ import annotations

import os
import shutil
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from kilonova.agent import commands
from kilonova.agent.claims import Claims
from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest_commands import Reboot
from kilonova.core import ids, states
from kilonova.disk_images import files, qemu_img
from kilonova.disk_images.files import MIB
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestNotFound
from kilonova.virt.libvirt.guest import domains, lifecycle
from kilonova.virt.libvirt.host import orphans
from kilonova.virt.libvirt.host.nova_domains import NovaDomainsFound
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.storage import guest_files, image_cache, image_cache_records

HOST = "one"
NOVA = "http://openstack.org/xmlns/libvirt/nova/"


@pytest.fixture
def host(driver):
    return driver.hypervisor(HOST)


@contextmanager
def foreign_domain(host, metadata="", uuid=None):
    domain = host.connection.get().defineXML(
        f"<domain type='qemu'><name>instance-0000002a</name><uuid>{uuid or ids.new_uuid()}</uuid>"
        f"<metadata>{metadata}</metadata><memory unit='MiB'>32</memory><os><type arch='x86_64'>hvm</type></os></domain>"
    )
    try:
        yield domain
    finally:
        with suppress(libvirt.libvirtError):
            domain.destroy()
        domain.undefine()


def with_settings(host, **values):
    return replace(host, settings=replace(host.settings, **values))


def old_file(host, name):
    path = host.instances_path / guest_files.IMAGE_CACHE / name
    path.parent.mkdir(exist_ok=True)
    files.grow(path, MIB)
    os.utime(path, (0, 0))
    return path


@pytest.mark.parametrize("version", ["1.0", "1.1"])
def test_the_driver_refuses_a_host_with_a_domain_of_nova(hosts, host, version):
    with (
        foreign_domain(host, f"<nova:instance xmlns:nova='{NOVA}{version}'><nova:name>a</nova:name></nova:instance>"),
        pytest.raises(NovaDomainsFound, match=r"host one, .* domains of Nova there: instance-0000002a\."),
    ):
        hosts.driver()


def test_other_domains_and_our_own_with_novas_metadata_do_not_keep_the_driver_from_starting(hosts, host):
    spec = hosts.guest()
    lifecycle.define(host, spec).setMetadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, "<instance/>", "nova", NOVA + "1.1")
    with foreign_domain(host), closing(hosts.driver()) as again:
        assert [guest.server for guest in again.guests(HOST)] == [spec.uuid]


def test_a_domain_and_a_directory_without_a_record_stay_although_they_have_the_servers_uuid(hosts, driver, host):
    spec = hosts.guest()
    directory = host.get_directory(spec.uuid)
    directory.path.mkdir()
    directory.root_disk.write_bytes(b"data")
    with foreign_domain(host, uuid=spec.uuid) as domain:
        domain.createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED)
        driver.remove(HOST, spec.uuid, ())
        with pytest.raises(GuestNotFound):
            driver.power(HOST, spec.uuid, "shutdown", 0)
        with pytest.raises(GuestFailed, match="did not create"):
            driver.start(HOST, spec)
        assert domain.isActive()
    driver.remove(HOST, spec.uuid, ())
    assert (directory.root_disk.read_bytes(), directory.owner) == (b"data", None)
    directory.delete()


def test_the_cache_deletes_no_file_of_nova_and_those_of_earlier_releases_are_ours(host):
    novas = [old_file(host, name) for name in ("ephemeral_1_0706d66", "swap_64", "a" * 40, "b" * 40 + ".part")]
    earlier = [old_file(host, name) for name in (ids.new_uuid(), ids.new_uuid() + ".part")]
    shutil.rmtree(host.instances_path / guest_files.CACHE_RECORDS)
    image_cache_records.add_legacy_files(host)
    later = old_file(host, ids.new_uuid())
    image_cache_records.add_legacy_files(host)
    image_cache.remove_interrupted(host)
    image_cache.remove_unused(host)
    assert [path for path in (*novas, *earlier, later) if path.exists()] == [*novas, later]


@pytest.mark.parametrize("name", ["disk.eph0", "disk.swap", "disk.local"])
def test_the_cache_keeps_the_backing_file_of_any_disk(hosts, host, name):
    cached = image_cache.fetch(host, hosts.images.add(bytes(MIB)).id)
    directory = host.get_directory(ids.new_uuid())
    directory.path.mkdir()
    (directory.path / "disk").write_bytes(bytes(MIB))  # raw, as Nova's may be
    qemu_img.create(directory.path / name, "qcow2", MIB, backing=str(cached))
    for used in (True, False):
        os.utime(cached, (0, 0))
        image_cache.remove_unused(host)
        assert cached.exists() == used
        directory.delete()


def test_report_only_mode_deletes_no_image_file_or_tap(hosts, host, caplog):
    cached, spec = image_cache.fetch(host, hosts.images.add(bytes(MIB)).id), hosts.guest(vifs=(hosts.port(),))
    os.utime(cached, (0, 0))
    host.get_directory(spec.uuid).claim(HOST)
    partial = [cached.with_suffix(".part"), host.get_directory(spec.uuid).path / "disk.part"]
    for path in partial:
        path.touch()
    interfaces.plug(host, spec, spec.vifs[0])
    for report_only in (True, False):
        cleaner = with_settings(host, report_only=report_only)
        orphans.sweep(cleaner)
        image_cache.remove_interrupted(cleaner)
        image_cache.remove_unused(cleaner)
        assert [*(path.exists() for path in (cached, *partial)), bool(interfaces.list_taps(host))] == [report_only] * 4
    assert caplog.text.count("report_only") == 4


def test_a_tap_in_use_stays_although_libvirt_does_not_list_its_domain(hosts, driver, host, monkeypatch):
    driver.start(HOST, hosts.guest(vifs=(hosts.port(),)), paused=True)
    with monkeypatch.context() as patch:
        patch.setattr(domains, "find", lambda *_: None)
        orphans.sweep(host)
    assert len(interfaces.list_taps(host)) == 1


@pytest.mark.parametrize("lost", ["disk", "everything"])
def test_a_missing_root_disk_is_an_error_until_a_rebuild(hosts, driver, host, lost):
    spec = hosts.guest()
    driver.start(HOST, spec, paused=True)
    driver.power(HOST, spec.uuid, "shutdown", 0)
    directory = host.get_directory(spec.uuid)
    if lost == "disk":
        directory.root_disk.unlink()
        with pytest.raises(GuestAborted, match="root disk is missing"):
            driver.start(HOST, spec)
        with pytest.raises(GuestAborted, match="root disk is missing"):
            driver.rescue(HOST, spec, hosts.image, None, None)
    else:
        driver.remove(HOST, spec.uuid, ())
    ticket = SimpleNamespace(host=HOST, server=spec.uuid)
    with pytest.raises(GuestAborted, match="root disk is missing"):
        commands.reboot(driver, Claims(driver, AgentSettings()), Reboot(ticket, spec, ()))
    assert not directory.root_disk.exists()
    driver.remove(HOST, spec.uuid, (), keep="ephemeral")
    assert driver.start(HOST, spec).power_state == states.RUNNING
