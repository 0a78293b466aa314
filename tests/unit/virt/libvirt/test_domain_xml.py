"""Domain XML from flavors, images, claims and options; tests/guests/test_hardware.py uses real libvirt."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Disk, GuestSpec, Image, Vif
from kilonova.conf.load import ConfigError, load
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.virt.driver import GuestAborted
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.cpu import add_cpus
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage.prepared_disk import Drive

SETTINGS = LibvirtSettings(swtpm_enabled=True, cpu_shared_set="0-1,4-5")
HOST = Hypervisor(name="one", connection=Mock(), settings=SETTINGS, sources=Mock(), instances_path=Path("/instances"))
CELLS = (CellFacts(0, 0x0F, (), 1024), CellFacts(1, 0xF0, (), 1024))
ROOT = Drive("root", "/disk", disk=Disk(device="/dev/vda"))
CONFIG = Drive("config", "/config", device="cdrom")
ROWS = (
    *properties.COMBINED,
    *properties.DOMAIN_PROPERTIES,
    *properties.DISK_PROPERTIES,
    *properties.INTERFACE_PROPERTIES,
)


def domain(wishes: dict[str, str], drives: Sequence[Drive] = (ROOT, CONFIG), **changes: Any) -> ET.Element:
    changes = {"image": Image("image", wishes), "flavor": {"extra_specs": wishes}, "vifs": (Vif("port"),), **changes}
    spec = GuestSpec("uuid", "name", "hostname", "project", "user", 4, 512, 1, **changes)
    return ET.fromstring(build_domain_xml(HOST, Record.from_spec(spec), drives, cells=CELLS))


def values(element: ET.Element, path: str) -> list[str | None]:
    steps, _, attribute = path.partition("/@")
    return [found.get(attribute) if attribute else found.text for found in element.iterfind(steps)]


@pytest.mark.parametrize(
    ("wishes", "path", "expected"),
    [
        ({}, "cpu/topology/@sockets", ["4"]),
        ({}, "vcpu/@cpuset", ["0-1,4-5"]),
        ({"hw:cpu_max_sockets": "1", "hw_cpu_threads": "2"}, "cpu/topology/@cores", ["2"]),
        ({"hw:cpu_cores": "4", "hw_cpu_cores": "2"}, "cpu/topology/@cores", ["4"]),
        ({"os:secure_boot": "required"}, "os/type/@machine", ["q35"]),
        ({"os:secure_boot": "required"}, "os/firmware/feature/@enabled", ["yes", "yes"]),
        ({"hw_firmware_type": "UEFI"}, "os/nvram", ["/instances/uuid/nvram.fd"]),
        ({"hw_disk_bus": "scsi"}, "devices/disk/target/@dev", ["sda", "hda"]),
        ({"hw:vif_multiqueue_enabled": "True"}, "devices/interface/driver/@queues", ["4"]),
        ({"hw:watchdog_action": "disabled"}, "devices/watchdog", []),
        ({"hw_rng:allowed": "false"}, "devices/rng", []),
        ({"quota:vif_inbound_average": "9"}, "devices/interface/bandwidth/inbound/@average", ["9"]),
        ({"os_type": "Windows"}, "clock/@offset", ["localtime"]),
    ],
)
def test_a_requested_property_appears_in_the_xml(wishes: dict[str, str], path: str, expected: list[str]) -> None:
    assert values(domain(wishes), path) == expected


@pytest.mark.parametrize(
    ("wishes", "words"),
    [
        ({"hw_disk_bus": "xen"}, "hw_disk_bus is 'xen'; valid values: virtio, scsi"),
        ({"hw_disk_bus": "ide", "hw_machine_type": "q35"}, "no disk bus 'ide'"),
        ({"os_secure_boot": "required", "hw_machine_type": "pc"}, "need a q35"),
        ({"hw_video_ram": "64", "hw_video:ram_max_mb": "16"}, "allows 16"),
        ({f"hw:cpu_max_{level}": "1" for level in ("sockets", "cores", "threads")}, "do not fit"),
    ],
)
def test_an_impossible_guest_is_refused_with_the_reason(wishes: dict[str, str], words: str) -> None:
    with pytest.raises(GuestAborted, match=words):
        domain(wishes)


@pytest.mark.parametrize("attack", ["/etc/shadow", "pc,firmware=/etc/shadow", "'/><disk file='/etc/shadow'/>"])
def test_no_row_passes_on_markup_or_a_path(attack: str) -> None:
    for name in (name for row in ROWS for name in row.names.split()):
        with suppress(GuestAborted):
            made = domain({name: attack}, (ROOT, Drive("kernel", "/kernel")))
            reached = {one.tag.rpartition("}")[2] for one in made.iter() if "shadow" in f"{one.text}{one.attrib}"}
            assert reached <= {"guest", "cmdline"}, name  # the record, and text for the guest's own kernel


def test_an_image_cannot_set_what_belongs_to_the_flavor() -> None:
    assert values(domain({"quota:cpu_shares": "9"}, flavor={}), "cputune/shares") == []


def test_the_reference_has_every_row() -> None:
    assert [row for row in vars(properties).values() if isinstance(row, properties.Property) and row not in ROWS] == []


def test_the_guest_gets_what_the_agent_has_claimed() -> None:
    cell = GuestCell(0, 0b0111, 0b1000, 512, 2048, host_cell=1, pinning=((3, 6),), emulator=1 << 7)
    claimed = dump_guest(GuestTopology((cell,), "mixed", emulator_threads="isolate"))
    made = domain({}, numa_topology=claimed, pci_devices=("0000:81:02.1",))
    assert values(made, "cputune/vcpupin/@cpuset") == ["4-5", "4-5", "4-5", "6"]
    assert values(made, "cputune/emulatorpin/@cpuset") == ["7"]
    assert values(made, "numatune/memnode/@nodeset") == ["1"]
    assert values(made, "memoryBacking/hugepages/page/@size") == ["2048"]
    assert values(made, "devices/hostdev/source/address/@bus") == ["0x81"]


def test_libvirt_does_not_rebind_an_unmanaged_device() -> None:
    made = domain({}, pci_devices=("0000:81:02.1", "0000:81:02.2"), unmanaged_pci_devices=("0000:81:02.2",))
    assert values(made, "devices/hostdev/@managed") == ["yes", "no"]


def test_vcpu_pin_set_replaces_the_shared_set_for_unpinned_guests() -> None:
    made, spec = ET.Element("domain"), GuestSpec("uuid", "name", "hostname", "project", "user", 4, 512, 1)
    add_cpus(made, LibvirtSettings(cpu_shared_set="0", vcpu_pin_set="2-3"), spec, CELLS)
    assert values(made, "vcpu/@cpuset") == ["2-3"]


@pytest.mark.parametrize(("bus", "target"), [(None, "vda"), ("virtio", "vdb")])
def test_a_rescue_disk_boots_and_comes_last_if_it_names_its_bus(bus: str | None, target: str) -> None:
    made = domain({}, (ROOT, Drive("rescue", "/rescue", disk=Disk(bus=bus))))
    assert values(made, "devices/disk[boot]/source/@file") == ["/rescue"]
    assert values(made, "devices/disk[boot]/target/@dev") == [target]


def test_a_multiattach_volume_has_no_cache_whatever_the_option_says() -> None:
    host = replace(HOST, settings=replace(SETTINGS, disk_cachemodes=("network=writeback",)))
    volume = Drive("volume", "pool/volume", type="network", protocol="rbd")
    spec = GuestSpec("uuid", "name", "hostname", "project", "user", 1, 512, 1)
    made = ET.fromstring(build_domain_xml(host, Record.from_spec(spec), (volume, replace(volume, shareable=True))))
    assert values(made, "devices/disk/driver/@cache") == ["writeback", "none"]


def test_options_are_copied_and_checked(tmp_path: Path) -> None:
    (file := tmp_path / "agent.conf").write_text("[libvirt]\nhw_machine_type = x86_64=q35\n[vnc]\nenabled = false\n")
    settings = LibvirtSettings.from_conf(load([file]))
    assert (settings.hw_machine_type, settings.vnc_enabled) == (("x86_64=q35",), False)
    with pytest.raises(ConfigError, match="cpu_models"):
        replace(settings, cpu_mode="custom")
    with pytest.raises(ConfigError, match="choose kvm or qemu"):
        replace(settings, virt_type="lxc")
