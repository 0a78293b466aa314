"""Live migration parameters computed on the source: the destination's domain XML, downtime and peer URI."""

from __future__ import annotations

from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.live_migration import Plan
from kilonova.virt.libvirt.migration.destination_xml import rewrite
from kilonova.virt.libvirt.migration.live_monitor import compute_max_downtime
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.live_migration import CannotMigrate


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


def test_the_uri_for_peers_follows_the_options() -> None:
    assert LibvirtSettings(live_migration_scheme="tls").get_peer_uri("fd00::1") == "qemu+tls://[fd00::1]/system"
    assert (
        LibvirtSettings(live_migration_uri="qemu+ssh://me@%s/system").get_peer_uri("one") == "qemu+ssh://me@one/system"
    )
