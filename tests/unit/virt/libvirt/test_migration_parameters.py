"""Live migration parameters computed on the source: the destination's domain XML, downtime and peer URI."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.live_migration import Plan
from kilonova.conf.load import ConfigError
from kilonova.virt.libvirt.host import resources
from kilonova.virt.libvirt.migration import live_thread
from kilonova.virt.libvirt.migration.destination_xml import build_offer, rewrite
from kilonova.virt.libvirt.migration.live_migration_data import Destination
from kilonova.virt.libvirt.migration.live_monitor import compute_max_downtime
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.live_migration import CannotMigrate
from tests.unit.virt.libvirt.sample_domains import HOST


def domain(devices: str = "", more: str = "") -> str:
    return ET.canonicalize(f"<domain>{more}<devices>{devices}</devices></domain>")


def rewritten(running: str, offered: str) -> str:
    return ET.canonicalize(rewrite(running, offered, "/here/guest", "/there/guest"))


def test_a_volume_keeps_its_place_in_the_guest_and_gets_the_connection_of_the_destination() -> None:
    disk = "<disk type='{}'><target dev='{}'/><serial>volume</serial>{}</disk>".format
    here, there = "<source dev='/dev/sdx'/>", "<source name='pool/volume'/><auth username='there'/>"
    made = rewritten(domain(disk("block", "vdc", here)), domain(disk("network", "vdb", there)))
    assert made == domain(disk("network", "vdc", there))


def test_only_the_paths_in_the_directory_of_the_guest_change() -> None:
    files = "<os><nvram>/{}/guest/nvram.fd</nvram><loader>/here/guests.fd</loader></os>".format
    assert rewritten(domain(more=files("here")), domain()) == domain(more=files("there"))


@pytest.mark.parametrize(
    ("running", "reason"),
    [
        (domain("<graphics type='spice'/>"), "the console spice"),
        (domain("<disk><serial>lost</serial></disk>"), "the volume lost"),
        (domain(more="<memoryBacking><hugepages><page size='2048'/></hugepages></memoryBacking>"), "another size"),
    ],
    ids=["console", "volume", "pages"],
)
def test_an_offer_that_lacks_something_is_refused(running: str, reason: str) -> None:
    with pytest.raises(CannotMigrate, match=reason):
        rewritten(running, domain("<graphics type='vnc'/>"))


@pytest.mark.parametrize(("seconds", "milliseconds"), [(0, 50), (224, 50), (225, 95), (2250, 500), (9999, 500)])
def test_the_downtime_grows_in_steps_that_depend_on_the_size(seconds: int, milliseconds: int) -> None:
    assert compute_max_downtime(LibvirtSettings(), Plan("m", 2 << 30, (1 << 30,)), seconds) == milliseconds


def test_parallel_connections_that_qemu_cannot_provide_stop_the_agent() -> None:
    options = {"live_migration_parallel_connections": 2, "live_migration_permit_post_copy": True}
    host = replace(HOST, settings=LibvirtSettings(**options))
    resources._check_migration_options(host, 10_001_000)
    with pytest.raises(ConfigError, match=r"needs QEMU 10\.1"):
        resources._check_migration_options(host, 10_000_000)
    host = replace(HOST, settings=LibvirtSettings(live_migration_parallel_connections=256))
    with pytest.raises(ConfigError, match="limit of 255"):
        resources._check_migration_options(host, 10_001_000)


def test_the_uri_for_peers_follows_the_options() -> None:
    assert LibvirtSettings(live_migration_scheme="tls").get_peer_uri("fd00::1") == "qemu+tls://[fd00::1]/system"
    assert (
        LibvirtSettings(live_migration_uri="qemu+ssh://me@%s/system").get_peer_uri("one") == "qemu+ssh://me@one/system"
    )


def tuned(cpus: str, threads: str = "", pinned: bool = False) -> str:
    pin = f"<iothreadpin iothread='1' cpuset='{cpus}'/>" if pinned else ""
    return ET.canonicalize(
        f"<domain>{threads}<devices/><cputune><emulatorpin cpuset='{cpus}'/>{pin}</cputune></domain>"
    )


THREAD = "<iothreads>1</iothreads>"


@pytest.mark.parametrize("offered", [tuned("2"), tuned("2", THREAD), tuned("2", THREAD, pinned=True)])
def test_a_guest_keeps_its_io_threads_whatever_the_destination_would_give_to_a_new_one(offered: str) -> None:
    assert rewritten(tuned("1"), offered) == tuned("2")
    assert rewritten(tuned("1", THREAD, pinned=True), offered) == tuned("2", THREAD, pinned=True)


def test_an_offer_pins_no_io_thread_because_earlier_releases_would_copy_that() -> None:
    assert ET.canonicalize(build_offer(tuned("2", THREAD, pinned=True))) == tuned("2", THREAD)


@pytest.mark.parametrize(("connections", "expected"), [(0, None), (1, None), (4, 4)])
def test_parallel_connections_need_a_flag_and_parameters(monkeypatch, connections: int, expected: int | None) -> None:
    names = "LIVE PEER2PEER PERSIST_DEST NON_SHARED_INC UNSAFE TLS POSTCOPY AUTO_CONVERGE PARALLEL"
    binding = Mock(**{f"VIR_MIGRATE_{name}": 1 << bit for bit, name in enumerate(names.split())})
    monkeypatch.setattr(live_thread, "libvirt", binding)
    settings = LibvirtSettings(live_migration_parallel_connections=connections, live_migration_with_native_tls=True)
    host = replace(HOST, settings=settings)
    to = Destination("two", "uri", "address", "kernel", "/there", shared=True, copied=(), domain=domain())
    parameters = live_thread.build_parameters(host, Mock(XMLDesc=lambda _: domain(), UUIDString=lambda: "uuid"), to)
    assert parameters.get(binding.VIR_MIGRATE_PARAM_PARALLEL_CONNECTIONS) == expected
    assert parameters.get(binding.VIR_MIGRATE_PARAM_TLS_DESTINATION) == (expected and "address")
    assert bool(live_thread._build_flags(host.settings, to) & binding.VIR_MIGRATE_PARALLEL) == bool(expected)
