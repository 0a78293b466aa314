"""libvirt accepts, and QEMU runs, the domain XML generated for each extra spec and image property."""

from __future__ import annotations

import os
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.core import states
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.virt.driver import GuestAborted, GuestUnharmed
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import domains, lifecycle
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from tests.guests import boot_sector
from tests.guests.cloud import output, wait_long
from tests.guests.harnesses import Hosts
from tests.support.processes import KILONOVA

HOST = "one"
ROWS = properties.ROWS
NEED_MORE = {"hw:maxphysaddr_mode": {"hw:maxphysaddr_bits": "40"}, "hw:tpm_model": {"hw:tpm_version": "2.0"}}
NEED_NEWER_QEMU = (("hw_vif_model", "igb"), ("hw:sound_model", "virtio"))
CHOICES = [
    choice
    for row in ROWS
    for value in row.values.choices
    if value != "passthrough" and (choice := (row.names.split()[0], value)) not in NEED_NEWER_QEMU
]
NEEDS_ROOT = ("hw:locked_memory", "true")
CPU = max(os.sched_getaffinity(0))


def guest(hosts: Hosts, wishes: dict[str, str], **changes: Any) -> GuestSpec:
    image = Image(hosts.image.id, wishes)
    return hosts.guest(image=image, flavor={"extra_specs": wishes}, vifs=(hosts.port(),), strict=True, **changes)


def pinned(page_size: int | None = None) -> str:
    cell = GuestCell(0, 0b01, 0b10, 32, page_size, host_cell=0, pinning=((1, CPU),))
    return dump_guest(GuestTopology((cell,), "mixed"))


def says(driver: LibvirtDriver, spec: GuestSpec, words: str) -> None:
    driver.start(HOST, spec)
    wait_long(lambda: words in driver.console_output(HOST, spec.uuid))


def test_libvirt_accepts_each_choice_of_each_row(hosts: Hosts, driver: LibvirtDriver) -> None:
    host, drives = driver.hypervisor(HOST), [Drive("root", "/disk"), Drive("config", "/config", device="cdrom")]
    for name, value in CHOICES:
        spec = guest(hosts, {name: value} | NEED_MORE.get(name, {}))
        xml = lifecycle.build_xml(host, Record.from_spec(spec), drives)
        domains.undefine(host.connection.get().defineXMLFlags(xml, libvirt.VIR_DOMAIN_DEFINE_VALIDATE))


def test_what_needs_other_hardware_or_root_is_valid_by_libvirts_schema(hosts: Hosts, driver: LibvirtDriver) -> None:
    wishes = {row.names: "2000" for row in ROWS if row.names.startswith("quota:") and "total" not in row.names}
    wishes |= {"hw:cpu_realtime": "yes", "hw:cpu_realtime_mask": "^0", "os_type": "windows"}
    wishes |= {"hide_hypervisor_id": "yes", "hw:redirected_usb_ports": "2", "hw_vif_model": "igb"}
    spec = guest(hosts, wishes, vcpus=2, numa_topology=pinned(2048), pci_devices=("0000:81:00.1",))
    ceph = Drive("root", "pool/a", type="network", protocol="rbd", hosts=(("mon", "1"),), auth=("u", "ceph", spec.uuid))
    host = driver.hypervisor(HOST)
    with_kvm = replace(host, settings=LibvirtSettings(spice_enabled=True, rx_queue_size=512), socket_dir=None)
    lun = Drive("volume", "/dev/sdx", disk=Disk(volume_id=spec.uuid, device_type="lun"), type="block")
    drives, cells = [ceph, lun, Drive("kernel", "/kernel")], driver.state(HOST).cells
    xml = build_domain_xml(
        with_kvm, Record.from_spec(spec), drives, serial_port=10000, cells=cells, mounts={"tag": Path("/mnt")}
    )
    with closing(libvirt.open("test:///default")) as parser:
        parser.defineXMLFlags(xml, libvirt.VIR_DOMAIN_DEFINE_VALIDATE).undefine()


@pytest.mark.full
@pytest.mark.parametrize(("name", "value"), [choice for choice in CHOICES if choice != NEEDS_ROOT])
def test_qemu_starts_with_each_choice(hosts: Hosts, driver: LibvirtDriver, name: str, value: str) -> None:
    spec = guest(hosts, {name: value} | NEED_MORE.get(name, {}), config_drive=True)
    assert driver.start(HOST, spec, paused=True).power_state == states.POWER_PAUSED


@pytest.mark.full
@pytest.mark.parametrize("model", properties.SCSI_MODEL.values.choices)
def test_each_scsi_controller_takes_several_disks(hosts: Hosts, driver: LibvirtDriver, model: str) -> None:
    spec = guest(hosts, {"hw_disk_bus": "scsi", "hw_scsi_model": model}, disks=tuple(hosts.volume() for _ in range(3)))
    assert driver.start(HOST, spec, paused=True).power_state == states.POWER_PAUSED


@pytest.mark.full
def test_a_guest_with_many_hardware_properties_boots(hosts: Hosts, driver: LibvirtDriver) -> None:
    wishes = {
        "hw_machine_type": "q35", "hw_disk_bus": "scsi", "hw_vif_multiqueue_enabled": "true", "hw:cpu_cores": "2",
        "hw_watchdog_action": "reset", "hw_input_bus": "usb", "hw_rng:rate_bytes": "64",
        "quota:disk_read_iops_sec": "500", "hw_video_ram": "8", "hw_video:ram_max_mb": "8",
    }  # fmt: skip
    says(driver, guest(hosts, wishes, vcpus=2, config_drive=True, name="<a\x00>\n&"), boot_sector.READY)


def test_libvirt_defines_a_lun_that_is_found_again(hosts: Hosts, driver: LibvirtDriver) -> None:
    host, spec = driver.hypervisor(HOST), guest(hosts, {})
    lun = Drive("volume", "/dev/sdx", disk=Disk(volume_id=spec.uuid, device_type="lun"), type="block")
    defined = lifecycle.define_domain(host, Record.from_spec(spec), [lun])
    assert domains.find_volume(domains.read_xml(defined), spec.uuid).get("device") == "lun"


def test_a_32_bit_guest_boots_with_serial_ports_and_volumes_of_each_type(hosts: Hosts, driver: LibvirtDriver) -> None:
    cdrom, floppy, tuned = (structs.replace(hosts.volume(), device_type=kind) for kind in ("cdrom", "floppy", "disk"))
    tuned.connection_data.update(qos_specs={"total_iops_sec": "90"}, physical_block_size="4096", discard=True)
    wishes = {"architecture": "i686", "hw:serial_port_count": "4", "vmware_adaptertype": "paraVirtual"}
    spec = guest(hosts, wishes, disks=(cdrom, floppy, tuned))
    says(driver, spec, boot_sector.READY)
    running = domains.get(driver.hypervisor(HOST), spec.uuid)
    xml = domains.read_xml(running)
    assert (xml.find("os/type").get("arch"), len(xml.findall("devices/serial"))) == ("i686", 4)
    found = [domains.find_volume(xml, disk.volume_id) for disk in spec.disks]
    assert [disk.get("device") for disk in found] == ["cdrom", "floppy", "disk"]
    assert running.blockIoTune(found[2].find("target").get("dev"))["total_iops_sec"] == 90


def test_an_absent_feature_is_refused_and_leaves_nothing(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec = guest(hosts, {"hw:pmem": "small"})
    for call in (driver.validate, driver.start):
        with pytest.raises(GuestAborted, match="persistent memory"):
            call(HOST, spec)
    assert hosts.clear(driver) == []
    stored = structs.replace(spec, strict=False)
    driver.validate(HOST, stored)
    image = Image("new", {"hw_mem_encryption": "true", "hw_mem_encryption_model": "intel-tdx"})
    with pytest.raises(GuestAborted, match="Intel TDX"):  # the new image of a rebuild
        driver.validate(HOST, structs.replace(stored, image=image))


def test_a_rescue_image_chooses_the_hardware_unless_it_names_its_device(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec = guest(hosts, {"hw_vif_model": "e1000", "os_shutdown_timeout": "0"})
    image = hosts.images.add(boot_sector.DISK, hw_disk_bus="sata", hw_locked_memory="true")

    def get_models() -> list[str | None]:
        xml = domains.read_xml(domains.get(driver.hypervisor(HOST), spec.uuid))
        assert xml.find("memoryBacking/locked") is None
        return [xml.find("devices/disk[boot]/target").get("bus"), xml.find("devices/interface/model").get("type")]

    driver.start(HOST, spec)
    with pytest.raises(GuestUnharmed, match="cdrom cannot be on the disk bus 'virtio'"):
        driver.rescue(HOST, spec, image, "cdrom", "virtio")
    assert driver.guest(HOST, spec.uuid).power_state == states.RUNNING
    for device, bus, models in ((None, None, ["sata", "virtio"]), ("cdrom", "ide", ["ide", "e1000"])):
        driver.rescue(HOST, spec, image, device, bus)
        assert get_models() == models
        driver.unrescue(HOST, spec)
        assert get_models() == ["virtio", "e1000"]


def test_a_pinned_cpu_runs_where_it_was_claimed(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec = guest(hosts, {}, vcpus=2, numa_topology=pinned())
    says(driver, spec, boot_sector.READY)
    _counters, (_floating, dedicated) = domains.get(driver.hypervisor(HOST), spec.uuid).vcpus()
    assert [cpu for cpu, allowed in enumerate(dedicated) if allowed] == [CPU]


def test_the_host_reports_its_traits_and_emulation_overhead(hosts: Hosts, driver: LibvirtDriver) -> None:
    empty = driver.state(HOST)
    assert (empty.traits["HW_CPU_X86_SSE2"], empty.traits["HW_CPU_X86_SSE42"]) == (True, True)
    assert not empty.traits["HW_CPU_X86_AVX2"]
    assert {"COMPUTE_SECURITY_UEFI_SECURE_BOOT", "COMPUTE_SECURITY_TPM_2_0"} <= driver.capabilities()
    driver.start(HOST, hosts.guest(), paused=True)
    assert driver.state(HOST).overhead_mb == 2 * empty.overhead_mb > 0


@pytest.mark.full
@pytest.mark.parametrize(("secure_boot", "words"), [("disabled", "GUEST: ready"), ("required", "Access Denied")])
def test_uefi_boots_an_unsigned_system_only_without_secure_boot(
    hosts: Hosts, driver: LibvirtDriver, tmp_path: Path, secure_boot: str, words: str
) -> None:
    output([*KILONOVA, "image", "tiny", "--output", tmp_path / "tiny"])
    wishes = {"hw_firmware_type": "uefi", "os_secure_boot": secure_boot, "hw_tpm_version": "2.0"}
    spec = hosts.guest(image=hosts.images.add((tmp_path / "tiny").read_bytes(), "qcow2", **wishes), memory_mb=256)
    says(driver, spec, words)
    host = driver.hypervisor(HOST)
    assert host.get_directory(spec.uuid).nvram.exists()
    assert list((host.tpm_path / spec.uuid).rglob("*.permall"))
