"""The image properties that Nova recognizes, with their types and legacy names.

Servers store the properties as the image has them. `check` validates those of an image that enters the cloud. The
functions that read a property never raise, because stored servers may have invalid values.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, Literal

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.numa import cpus

_TRUE: Final = frozenset({"1", "t", "true", "on", "y", "yes"})
_VERSION: Final = r"v?\d+(\.\d+)*([-_.]?(a|b|c|rc|alpha|beta|pre|post|dev)[-_.]?\d*)*"
_COMPARISON: Final = re.compile(rf"\s*(<=|>=|<|>|!=|==)\s*{_VERSION}\s*", re.IGNORECASE | re.ASCII)


class ImagePropertyInvalid(Invalid):
    """An image property has a value that its type does not allow."""

    code, message = "image_property_invalid", "Invalid image metadata: {name} is {value!r}; it must be {valid}."


@dataclass(frozen=True, slots=True)
class _Type:
    """The type of an image property. parse: returns the canonical value, and raises ValueError for an invalid one."""

    description: str
    parse: Callable[[str], Any]


def is_true(value: object) -> bool:
    """Return whether an extra spec or image property means true. As in Nova, every unknown word means false."""
    return str(value).strip().lower() in _TRUE


def _enum(*values: str, aliases: Mapping[str, str] | None = None) -> _Type:
    """Return an enumeration type. With `aliases`, even empty ones, it ignores the letter case."""

    def parse(text: str) -> str:
        value = text if aliases is None else aliases.get(text.lower(), text.lower())
        if value not in values:
            raise ValueError(text)
        return value

    return _Type(f"one of {', '.join(values)}", parse)


def _parse_predicate(text: str) -> str:
    if not all(map(_COMPARISON.fullmatch, text.split(","))):
        raise ValueError(text)
    return text


def _parse_cpu_set(text: str) -> str:
    try:
        cpus.parse(text)
    except cpus.CpuSetInvalid:
        raise ValueError(text) from None
    return text


# fmt: off
DISK_BUSES: Final = ("virtio", "scsi", "sata", "ide", "usb", "fdc", "xen", "lxc", "uml")
DEVICE_TYPES: Final = ("disk", "cdrom", "floppy", "lun", "fs")

_INTEGER: Final = _Type("an integer", int)
_ARCHITECTURE: Final = _enum(
    "aarch64", "alpha", "armv6", "armv7b", "armv7l", "cris", "i686", "ia64", "lm32", "m68k", "microblaze",
    "microblazeel", "mips", "mips64", "mips64el", "mipsel", "openrisc", "parisc", "parisc64", "ppc", "ppc64", "ppc64le",
    "ppcemb", "ppcle", "s390", "s390x", "sh4", "sh4eb", "sparc", "sparc64", "unicore32", "x86_64", "xtensa", "xtensaeb",
    aliases={"amd64": "x86_64"} | dict.fromkeys(("i386", "i486", "i586", "x86_32", "x86_32p"), "i686"))

_TYPES: Final[Mapping[str, _Type]] = {
    **dict.fromkeys((
        "hw_auto_disk_config", "hw_cpu_realtime_mask", "hw_disk_type", "hw_ephemeral_encryption_secret_uuid",
        "hw_machine_type", "hw_mem_page_size", "hw_numa_cpus", "hw_numa_mem", "img_owner_id", "img_root_device_name",
        "img_signature", "img_signature_certificate_uuid", "os_admin_user", "os_command_line", "os_distro",
    ), _Type("a text", str)),
    **dict.fromkeys((
        "hw_boot_menu", "hw_ephemeral_encryption", "hw_firmware_stateless", "hw_ipxe_boot", "hw_locked_memory",
        "hw_mem_encryption", "hw_pmu", "hw_qemu_guest_agent", "hw_time_hpet", "hw_vif_multiqueue_enabled",
        "hw_virtio_packed_ring", "img_bdm_v2", "img_bittorrent", "img_cache_in_nova", "img_hide_hypervisor_id",
        "img_linked_clone", "img_use_agent", "os_require_quiesce", "os_skip_agent_inject_files_at_boot",
        "os_skip_agent_inject_ssh",
    ), _Type("true or false", is_true)),
    **dict.fromkeys((
        "hw_cpu_cores", "hw_cpu_max_cores", "hw_cpu_max_sockets", "hw_cpu_max_threads", "hw_cpu_sockets",
        "hw_cpu_threads", "hw_device_id", "hw_maxphysaddr_bits", "hw_numa_nodes", "hw_redirected_usb_ports",
        "hw_serial_port_count", "hw_video_ram", "img_compression_level", "img_version",
    ), _INTEGER),
    **dict.fromkeys(("hw_cdrom_bus", "hw_disk_bus", "hw_floppy_bus", "hw_rescue_bus"), _enum(*DISK_BUSES)),
    **dict.fromkeys(("hw_architecture", "hw_emulation_architecture"), _ARCHITECTURE),
    "hw_cpu_policy": _enum("dedicated", "shared", "mixed"),
    "hw_cpu_thread_policy": _enum("prefer", "isolate", "require"),
    "hw_ephemeral_encryption_format": _enum("plain", "luks", "luksv2"),
    "hw_firmware_type": _enum("bios", "uefi"),
    "hw_input_bus": _enum("usb", "virtio"),
    "hw_maxphysaddr_mode": _enum("emulate", "passthrough"),
    "hw_mem_encryption_model": _enum("amd-sev", "amd-sev-es", "amd-sev-snp", "intel-tdx"),
    "hw_pci_numa_affinity_policy": _enum("required", "preferred", "legacy", "socket"),
    "hw_pointer_model": _enum("usbtablet"),
    "hw_rescue_device": _enum(*DEVICE_TYPES),
    "hw_rng_model": _enum("virtio"),
    "hw_scsi_model": _enum(
        "buslogic", "ibmvscsi", "lsilogic", "lsisas1068", "lsisas1078", "virtio-scsi", "vmpvscsi",
        aliases={"lsilogicsas": "lsisas1068", "paravirtual": "vmpvscsi"}),
    "hw_sound_model": _enum("ac97", "es1370", "ich6", "ich9", "pcspk", "sb16", "usb", "virtio"),
    "hw_tpm_model": _enum("tpm-tis", "tpm-crb"),
    "hw_tpm_version": _enum("1.2", "2.0"),
    "hw_usb_model": _enum("none", "nec-xhci", "qemu-xhci"),
    "hw_video_model": _enum("bochs", "cirrus", "gop", "none", "qxl", "vga", "virtio", "vmvga", "xen"),
    "hw_vif_model": _enum(
        "e1000", "e1000e", "igb", "lan9118", "ne2k_pci", "netfront", "pcnet", "rtl8139", "spapr-vlan", "sriov",
        "virtio", "vmxnet", "vmxnet3",
        aliases={
            "virtuale1000": "e1000", "virtuale1000e": "e1000e", "virtualpcnet32": "pcnet",
            "virtualsriovethernetcard": "sriov", "virtualvmxnet": "vmxnet", "virtualvmxnet3": "vmxnet3"}),
    "hw_viommu_model": _enum("auto", "intel", "smmuv3", "virtio"),
    "hw_vm_mode": _enum("hvm", "xen", "uml", "exe", aliases={"pv": "xen", "hv": "hvm", "baremetal": "hvm"}),
    "hw_watchdog_action": _enum("disabled", "none", "pause", "poweroff", "reset"),
    "img_config_drive": _enum("optional", "mandatory"),
    "img_hv_requested_version": _Type("a version predicate, such as >=2.6,<4", _parse_predicate),
    "img_hv_type": _enum(
        "baremetal", "bhyve", "docker", "fake", "hyperv", "ironic", "kqemu", "kvm", "lxc", "lxd", "openvz", "parallels",
        "phyp", "prsm", "qemu", "test", "uml", "vbox", "vmware", "vz", "xen", "zvm", aliases={"xapi": "xen"}),
    "img_signature_hash_method": _enum("SHA-224", "SHA-256", "SHA-384", "SHA-512"),
    "img_signature_key_type": _enum(
        "DSA", "ECC_SECP384R1", "ECC_SECP521R1", "ECC_SECT409K1", "ECC_SECT409R1", "ECC_SECT571K1", "ECC_SECT571R1",
        "RSA-PSS"),
    "os_secure_boot": _enum("required", "optional", "disabled"),
    "os_type": _enum("linux", "windows", aliases={}),
}
_PER_CELL_TYPES: Final = {"hw_numa_mem": _INTEGER, "hw_numa_cpus": _Type("a set of CPUs, such as 0-3", _parse_cpu_set)}

LEGACY_NAMES: Final = {
    "hw_architecture": "architecture", "hw_auto_disk_config": "auto_disk_config", "hw_device_id": "xenapi_device_id",
    "hw_disk_type": "vmware_disktype", "hw_ipxe_boot": "ipxe_boot", "hw_vm_mode": "vm_mode",
    "img_bittorrent": "bittorrent", "img_cache_in_nova": "cache_in_nova",
    "img_compression_level": "xenapi_image_compression_level",
    "img_hv_requested_version": "hypervisor_version_requires", "img_hv_type": "hypervisor_type",
    "img_linked_clone": "vmware_linked_clone", "img_owner_id": "owner_id", "img_root_device_name": "root_device_name",
    "img_use_agent": "xenapi_use_agent", "img_version": "vmware_image_version", "os_distro": "vmware_ostype",
    "os_skip_agent_inject_files_at_boot": "xenapi_skip_agent_inject_files_at_boot",
    "os_skip_agent_inject_ssh": "xenapi_skip_agent_inject_ssh",
}
"""The name under which older images have a property, by its present name. The present name takes precedence."""
# fmt: on
ADAPTER_TYPE: Final = "vmware_adaptertype"
"""The legacy property that sets both hw_disk_bus and hw_scsi_model: `ide`, or a SCSI model."""

PRESENT_NAMES: Final = frozenset(_TYPES)
KNOWN_PROPERTIES: Final = frozenset((*_TYPES, *LEGACY_NAMES.values()))
"""All recognized property names, including the legacy ones. The API shows only these for a server's image."""


def check(properties: Mapping[str, Any]) -> None:
    """Raise ImagePropertyInvalid unless all recognized properties have valid values. Others may have any value."""
    for name, kind, value in _iter_typed_values(properties):
        try:
            kind.parse(str(value))
        except ValueError:
            raise ImagePropertyInvalid(name=name, value=str(value)[:255], valid=kind.description) from None


def _iter_typed_values(properties: Mapping[str, Any]) -> Iterator[tuple[str, _Type, Any]]:
    for name, kind in _TYPES.items():
        for source, value in _iter_sources(properties, name):
            yield source, kind, value
    for name, kind in _PER_CELL_TYPES.items():
        cell = 0
        while (source := f"{name}.{cell}") in properties:
            yield source, kind, properties[source]
            cell += 1


def _iter_sources(properties: Mapping[str, Any], name: str) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each of the image's properties that sets `name`, in order of precedence."""
    for source in (name, LEGACY_NAMES.get(name)):
        if source and properties.get(source) is not None:
            yield source, properties[source]
    if adapter := properties.get(ADAPTER_TYPE):
        if name == "hw_disk_bus":
            yield ADAPTER_TYPE, "ide" if adapter == "ide" else "scsi"
        elif name == "hw_scsi_model" and adapter != "ide":
            yield ADAPTER_TYPE, adapter


def get_value(properties: Mapping[str, Any], name: str) -> Any:
    """Return the canonical value of a property, also if it is set under its legacy name; None if it is not set.

    An invalid value, or that of an unrecognized property, is returned as it is.
    """
    for _source, value in _iter_sources(properties, name):
        with suppress(KeyError, ValueError):
            return _TYPES[name].parse(str(value))
        return value
    return None


def get_boot_images(properties: Mapping[str, Any]) -> dict[Literal["kernel", "ramdisk"], str]:
    """Return the ids of the kernel and ramdisk images named in an image's properties, for direct kernel boot."""
    kernel, ramdisk = properties.get("kernel_id"), properties.get("ramdisk_id")
    if not kernel or kernel == "nokernel":
        return {}
    return {"kernel": str(kernel), "ramdisk": str(ramdisk)} if ramdisk else {"kernel": str(kernel)}
