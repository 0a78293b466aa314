"""Builds the platform elements of a domain: machine type, firmware, kernel, SMBIOS and clock."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.elements import add, put
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import lookup
from kilonova.virt.libvirt.storage.prepared_disk import Drive

ARCHITECTURE: Final = "x86_64"
DIRECT_BOOT: Final = {"kernel": "os/kernel", "ramdisk": "os/initrd"}
"""The drive roles of direct kernel boot, and the XPath of each in a domain."""

_PCIE_PORTS: Final = 16
_ENLIGHTENMENTS: Final = ("runtime", "reset", "frequencies", "tlbflush", "ipi")
_HIDDEN_VENDOR: Final = "1234567890ab"
_PRODUCT: Final = "OpenStack Compute"  # cloud-init looks for the metadata service only on products that it knows


def choose_machine_type(host: Hypervisor, spec: GuestSpec) -> str:
    """Return the image's machine type, else the host's, or q35 if secure boot or an IOMMU needs it.

    Raises GuestAborted if the guest needs q35 but the image requests another type.
    """
    requested = properties.MACHINE.get_value(spec)
    machine: str = requested or lookup(host.settings.hw_machine_type, ARCHITECTURE) or "pc"
    if "q35" in machine or not (
        properties.SECURE_BOOT.get_value(spec) == "required" or properties.IOMMU.get_value(spec)
    ):
        return machine
    if requested:
        raise GuestAborted(reason=f"Secure boot and IOMMUs need a q35 machine, but hw_machine_type is {requested}.")
    return "q35"


def is_q35(host: Hypervisor, spec: GuestSpec) -> bool:
    """Return whether the guest has a q35 machine type, which has PCIe and no IDE."""
    return "q35" in choose_machine_type(host, spec)


def get_default_cdrom_bus(machine_type: str) -> str:
    """Return the bus of CD-ROMs if the image names none."""
    return "scsi" if "q35" in machine_type else "ide"


def add_machine(domain: ET.Element, host: Hypervisor, spec: GuestSpec, drives: Sequence[Drive]) -> None:
    """Add the machine type, firmware, kernel, SMBIOS and clock elements to the domain."""
    architecture = properties.ARCHITECTURE.get_value(spec) if spec.strict else ARCHITECTURE
    add(domain, "os/type", "hvm", arch=architecture, machine=choose_machine_type(host, spec))
    add(domain, "features/acpi")
    add(domain, "features/apic")
    if spec.strict:
        add(domain, "features/vmcoreinfo")
    if host.settings.emulated:
        add(domain, "features/tcg/tb-cache", host.settings.tb_cache_size, unit="MiB")
    if is_q35(host, spec):
        add(domain, "devices/controller", type="pci", model="pcie-root")
        for _ in range(host.settings.num_pcie_ports or _PCIE_PORTS):
            add(domain, "devices/controller", type="pci", model="pcie-root-port")
    _add_firmware(domain, host, spec)
    _add_kernel(domain, spec, drives)
    _add_smbios(domain, spec)
    _add_clock(domain, host, spec)


def _add_firmware(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    secure_boot = properties.SECURE_BOOT.get_value(spec)
    if properties.FIRMWARE.get_value(spec) == "bios" and secure_boot != "required":
        add(domain, "os/bios", useserial="yes")  # so that the console log shows a boot failure
        return
    secure = secure_boot in ("required", "optional") and is_q35(host, spec)
    put(domain, properties.FIRMWARE.becomes, "efi")
    for feature in ("enrolled-keys", "secure-boot"):
        add(domain, properties.SECURE_BOOT.becomes, enabled="yes" if secure else "no", name=feature)
    if secure:
        add(domain, "features/smm", state="on")
    if properties.STATELESS.get_value(spec):
        put(domain, properties.STATELESS.becomes, "yes")
    else:
        add(domain, "os/nvram", host.get_directory(spec.uuid).nvram)


def _add_kernel(domain: ET.Element, spec: GuestSpec, drives: Sequence[Drive]) -> None:
    for drive in drives:
        if drive.role in DIRECT_BOOT:
            put(domain, DIRECT_BOOT[drive.role], drive.source)
            put(domain, properties.COMMAND_LINE.becomes, _get_command_line(spec))


def _get_command_line(spec: GuestSpec) -> str:
    bus = next((disk.bus for disk in spec.disks if disk.boot_index == 0), None) or properties.DISK_BUS.get_value(spec)
    root = "vda" if bus == "virtio" else "sda"
    return properties.COMMAND_LINE.get_value(spec) or f"root=/dev/{root} console=tty0 console=ttyS0"


def _add_smbios(domain: ET.Element, spec: GuestSpec) -> None:
    add(domain, "os/smbios", mode="sysinfo")
    entries = {"manufacturer": "Kilonova", "product": _PRODUCT, "serial": spec.uuid, "uuid": spec.uuid}
    for name, value in (entries | ({"family": "Virtual Machine"} if spec.strict else {})).items():
        add(domain, "sysinfo[@type='smbios']/system/entry", value, name=name)


def _add_clock(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    windows = properties.OS_TYPE.get_value(spec) == "windows"
    clock = add(domain, "clock", offset="localtime" if windows else "utc")
    if host.settings.emulated:
        return
    add(clock, "timer", name="pit", tickpolicy="delay")
    add(clock, "timer", name="rtc", tickpolicy="catchup")
    if windows:
        add(clock, "timer", name="hypervclock", present="yes")
        hyperv = add(domain, properties.OS_TYPE.becomes)
        for enlightenment in (
            "relaxed",
            "vapic",
            "vpindex",
            "synic",
            *(_ENLIGHTENMENTS if spec.strict else ["stimer"]),
        ):
            add(hyperv, enlightenment, state="on")
        add(hyperv, "spinlocks", state="on", retries=8191)
        if any(row.get_value(spec) for row in properties.HIDE_HYPERVISOR):
            add(hyperv, "vendor_id", state="on", value=_HIDDEN_VENDOR)
