"""Domain XML from flavors, images, claims and options; tests/guests/test_hardware.py uses real libvirt."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.conf.load import ConfigError, load
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.cpu import add_cpus
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.domain_xml.properties import ROWS
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.migration import destination_xml
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from tests.unit.virt.libvirt.sample_domains import CELLS, HOST, ROOT, SETTINGS, domain, values

pytestmark = pytest.mark.slow(sample=2)
NO_SPICE = replace(HOST, settings=replace(SETTINGS, spice_enabled=False))


def volume(source: str = "/dev/volume", kind: Any = "block", data: Any = None, **fields: Any) -> Drive:
    disk = Disk(device="/dev/vdb", volume_id="id", connection={"data": data or {}}, **fields)
    return Drive("volume", source, disk=disk, type=kind)


@pytest.mark.parametrize(
    ("wishes", "path", "expected"),
    [
        ({}, "cpu/topology/@sockets", ["4"]),
        ({}, "iothreads", ["1"]),
        ({}, "vcpu/@cpuset", ["0-1,4-5"]),
        ({"hw:cpu_max_sockets": "1", "hw_cpu_threads": "2"}, "cpu/topology/@cores", ["2"]),
        ({"hw:cpu_cores": "4", "hw_cpu_cores": "2"}, "cpu/topology/@cores", ["2"]),
        ({"hw:cpu_max_sockets": "4", "hw_cpu_max_sockets": "2"}, "cpu/topology/@sockets", ["2"]),
        ({"hw:cpu_sockets": "0"}, "cpu/topology/@sockets", ["4"]),
        ({"hw:boot_menu": "true", "hw_boot_menu": "false"}, "os/bootmenu", []),
        ({"hw:hide_hypervisor_id": "no", "img_hide_hypervisor_id": "yes"}, "features/kvm/hidden/@state", ["on"]),
        ({"hide_hypervisor_id": "yes", "os_type": "windows"}, "features/hyperv/vendor_id/@state", ["on"]),
        ({"hw:maxphysaddr_bits": "40"}, "cpu/maxphysaddr", []),
        ({"hw:serial_port_count": "4", "hw_serial_port_count": "2"}, "devices/serial/@type", ["pty", "pty"]),
        ({"hw:serial_port_count": "3", "hw_serial_port_count": "0"}, "devices/serial/@type", ["pty"] * 3),
        ({"hw:serial_port_count": "8", "hw_serial_port_count": "1"}, "devices/serial/@type", ["pty"]),
        ({"hw_usb_model": "none", "hw_input_bus": "usb"}, "devices/controller[@type='usb']/@model", [None]),
        ({"hw_qemu_guest_agent": "maybe"}, "devices/channel", []),
        ({"architecture": "i386"}, "os/type/@arch", ["i686"]),
        ({"hw_vif_model": "VirtualVmxnet3"}, "devices/interface/model/@type", ["vmxnet3"]),
        ({"vmware_adaptertype": "lsiLogicsas"}, "devices/controller[@type='scsi']/@model", ["lsisas1068"]),
        ({"vmware_adaptertype": "ide"}, "devices/disk/target/@dev", ["hda", "hdb"]),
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
        ({"hw_video_ram": "64"}, "allows 0"),
        ({"hw:serial_port_count": "5"}, "valid values: 0 to 4"),
        ({"hw_emulation_architecture": "aarch64", "hw_architecture": "x86_64"}, "valid values: x86_64, i686"),
        ({"hw:cpu_max_cores": "1", "hw_cpu_cores": "2"}, "above the limit"),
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
            assert reached <= {"cmdline"}, name  # text for the guest's own kernel


@pytest.mark.parametrize(
    "wishes",
    [
        {"vmware_adaptertype": "lsiLogic"},
        {"architecture": "i686"},
        {"hw_emulation_architecture": "aarch64"},
        {"hw_video_ram": "64"},
        {"hw:serial_port_count": "8"},
        {"hw_serial_port_count": "many"},
        {"hw_redirected_usb_ports": "2"},
        {"hw:redirected_usb_ports": "99"},
        {"hw:cpu_sockets": "4", "hw_cpu_sockets": "2", "hw:cpu_max_cores": "1", "hw_cpu_max_cores": "2"},
    ],
)
def test_a_guest_of_an_earlier_release_keeps_its_hardware(wishes: dict[str, str]) -> None:
    tuned = volume(device_type="lun", kind="file", data={"qos_specs": {"read_iops_sec": "many"}})
    before = domain({}, (ROOT, volume(kind="file")), host=NO_SPICE, strict=False)
    assert ET.tostring(domain(wishes, (ROOT, tuned), host=NO_SPICE, strict=False)) == ET.tostring(before)


def test_usb_redirection_needs_a_host_with_spice() -> None:
    with pytest.raises(GuestFailed, match="need a SPICE console"):
        domain({"hw:redirected_usb_ports": "1"}, host=NO_SPICE)


@pytest.mark.parametrize(
    ("fields", "device", "target"),
    [
        ({}, "disk", {"dev": "vdb", "bus": "virtio"}),
        ({"bus": "sata"}, "disk", {"dev": "sdb", "bus": "sata"}),
        ({"bus": "xen", "device_type": "fs"}, "disk", {"dev": "vdb", "bus": "virtio"}),
        ({"device_type": "cdrom"}, "cdrom", {"dev": "hdb", "bus": "ide"}),
        ({"device_type": "cdrom", "bus": "usb"}, "cdrom", {"dev": "sdb", "bus": "usb"}),
        ({"device_type": "floppy"}, "floppy", {"dev": "fdb", "bus": "fdc"}),
        ({"device_type": "lun"}, "lun", {"dev": "sdb", "bus": "scsi"}),
    ],
)
def test_a_volume_has_its_device_type_and_bus(fields: dict[str, str], device: str, target: dict[str, str]) -> None:
    found = domains.find_volume(domain({}, (ROOT, volume(**fields))), "id")
    assert (found.get("device"), found.find("target").attrib) == (device, target)
    assert (found.find("readonly") is not None) == (device == "cdrom")
    assert (found.find("serial") is None) == (device in ("lun", "floppy"))


@pytest.mark.parametrize(
    ("drive", "words"),
    [
        (volume(device_type="lun", kind="file"), "block device"),
        (volume(device_type="lun", bus="virtio"), "lun cannot be on the disk bus 'virtio'"),
        (volume(device_type="cdrom", bus="virtio"), "cdrom cannot be on the disk bus 'virtio'"),
        (volume(device_type="floppy", bus="ide"), "floppy cannot be on the disk bus 'ide'"),
        (volume(bus="fdc"), "disk cannot be on the disk bus 'fdc'"),
        (volume(data={"qos_specs": {"read_iops_sec": "many"}}), "read_iops_sec is 'many'"),
    ],
)
def test_an_impossible_volume_is_refused_with_the_reason(drive: Drive, words: str) -> None:
    with pytest.raises(GuestAborted, match=words):
        domain({}, (ROOT, drive))


def test_a_root_volume_made_from_an_iso_image_is_a_cdrom() -> None:
    root = volume(boot_index=0, image_id="image", bus="virtio", device_type="disk")
    made = domain({}, (root,), image=Image("", {"disk_format": "iso"}))
    assert values(made, "devices/disk[@device='cdrom'][boot]/target/@bus") == ["ide"]


def test_a_volume_has_the_limits_and_block_sizes_of_its_connection() -> None:
    data = {"qos_specs": {"total_iops_sec": "90", "other": "x"}, "logical_block_size": "4096", "discard": True}
    made = domain({}, (volume(data=data),))
    assert [(limit.tag, limit.text) for limit in made.find("devices/disk/iotune")] == [("total_iops_sec", "90")]
    assert values(made, "devices/disk/blockio/@logical_block_size") == ["4096"]
    assert values(made, "devices/disk/driver/@discard") == ["unmap"]


def test_a_migrating_lun_gets_the_device_of_the_destination() -> None:
    running, offered = (domain({}, (volume(path, device_type="lun"),)) for path in ("/dev/sdx", "/dev/sdy"))
    rewritten = destination_xml.rewrite(ET.tostring(running), ET.tostring(offered), "/old", "/new")
    assert values(ET.fromstring(rewritten), "devices/disk/source/@dev") == ["/dev/sdy"]


@pytest.mark.parametrize(("bus", "root"), [("virtio", "vda"), ("scsi", "sda")])
def test_a_kernel_finds_the_root_disk_on_its_bus(bus: str, root: str) -> None:
    made = domain({"hw_disk_bus": bus}, (ROOT, Drive("kernel", "/kernel")))
    assert made.findtext("os/cmdline").startswith(f"root=/dev/{root} ")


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
    assert values(made, "cputune/iothreadpin/@cpuset") == ["7"]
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
