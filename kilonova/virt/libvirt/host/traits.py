"""The standard traits of a host, from libvirt's domain capabilities and the flags of the CPU that guests get."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final
from xml.etree import ElementTree as ET

import os_traits

from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.settings import LibvirtSettings

_ALWAYS: Final = (
    "ACCELERATORS", "ADDRESS_SPACE_EMULATED", "ARCH_X86_64", "DEVICE_TAGGING", "FIRMWARE_BIOS", "IMAGE_TYPE_AKI",
    "IMAGE_TYPE_AMI", "IMAGE_TYPE_ARI", "IMAGE_TYPE_ISO", "IMAGE_TYPE_QCOW2", "IMAGE_TYPE_RAW", "IMAGE_TYPE_VDI",
    "IMAGE_TYPE_VHD", "IMAGE_TYPE_VHDX", "IMAGE_TYPE_VMDK", "NET_ATTACH_INTERFACE", "NET_ATTACH_INTERFACE_WITH_TAG",
    "NET_VIRTIO_PACKED", "RESCUE_BFV", "SOCKET_PCI_NUMA_AFFINITY", "VOLUME_ATTACH", "VOLUME_ATTACH_WITH_TAG",
    "VOLUME_EXTEND", "VOLUME_MULTI_ATTACH",
)  # fmt: skip
_CHOICE_TRAITS: Final = {
    "STORAGE_BUS": properties.DISK_BUS,
    "NET_VIF_MODEL": properties.VIF_MODEL,
    "USB_MODEL": properties.USB_MODEL,
    "VIOMMU_MODEL": properties.IOMMU,
}
_CAPABILITY_PATHS: Final = {
    "FIRMWARE_UEFI": "os/enum[@name='firmware'][value='efi']",
    "SECURITY_UEFI_SECURE_BOOT": "os/loader/enum[@name='secure'][value='yes']",
    "SECURITY_STATELESS_FIRMWARE": "os/loader/enum[@name='type'][value='rom']",
    "STORAGE_VIRTIO_FS": "devices/filesystem/enum[@name='driverType'][value='virtiofs']",
    "MEM_BACKING_FILE": "memoryBacking/enum[@name='sourceType'][value='memfd']",
    **{
        f"GRAPHICS_MODEL_{model}": f"devices/video/enum[@name='modelType'][value='{model}']"
        for model in properties.VIDEO_MODEL.values.choices
    },
}
_TPM_CAPABILITY_PATHS: Final = {
    "SECURITY_TPM_1_2": "devices/tpm/enum[@name='backendVersion'][value='1.2']",
    "SECURITY_TPM_2_0": "devices/tpm/enum[@name='backendModel'][value='emulator']",
    "SECURITY_TPM_TIS": "devices/tpm/enum[@name='model'][value='tpm-tis']",
    "SECURITY_TPM_CRB": "devices/tpm/enum[@name='model'][value='tpm-crb']",
}
_QEMU_WITH_IGB: Final = 8_000_000
_CPU: Final = "HW_CPU_X86_"
_FLAG_OF_TRAIT: Final = {
    "AESNI": "aes", "BMI": "bmi1", "CLMUL": "pclmuldq", "FMA3": "fma", "SHA": "sha-ni", "SSE3": "pni", "TSX": "rtm",
    "AMD_SVM": "svm", "AMD_IBPB": "ibpb", "AMD_VIRT_SSBD": "virt-ssbd", "AVX512VAES": "vaes", "AVX512GFNI": "gfni",
    "AVX512VPCLMULQDQ": "vpclmulqdq",
}  # fmt: skip


def get_compute_traits(settings: LibvirtSettings, domain_capabilities: ET.Element, qemu_version: int) -> frozenset[str]:
    """Return the COMPUTE_* traits that the driver supports on a host, given its domain capabilities."""
    paths = _CAPABILITY_PATHS | (_TPM_CAPABILITY_PATHS if settings.swtpm_enabled else {})
    names = [*_ALWAYS, *(name for name, path in paths.items() if domain_capabilities.find(path) is not None)]
    names += [f"{prefix}_{choice}" for prefix, row in _CHOICE_TRAITS.items() for choice in row.values.choices]
    if qemu_version < _QEMU_WITH_IGB:
        names.remove("NET_VIF_MODEL_igb")
    if settings.cpu_mode == "host-passthrough":
        names.append("ADDRESS_SPACE_PASSTHROUGH")
    return frozenset(f"COMPUTE_{name.upper().replace('-', '_')}" for name in names) & set(os_traits.get_traits())


def get_cpu_traits(flags: Collection[str]) -> dict[str, bool]:
    """Map each x86 CPU trait to whether a CPU with these flags has it."""
    present = set(map(_normalize, flags))
    names = (trait.removeprefix(_CPU) for trait in os_traits.get_traits(_CPU))
    return {"HW_ARCH_X86_64": True} | {
        _CPU + name: _normalize(_FLAG_OF_TRAIT.get(name, name.removeprefix("INTEL_"))) in present for name in names
    }


def _normalize(name: str) -> str:
    return "".join(filter(str.isalnum, name.lower()))
