"""Builds the XML of the PCI and mediated devices that a guest gets from its host, and of its encrypted memory."""

from __future__ import annotations

import re
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.core import memory_encryption
from kilonova.core.pci.mdev import MediatedDevice
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml.elements import add, put

_PCI_PARTS: Final = ("domain", "bus", "slot", "function")
_POLICIES: Final = {"amd-sev": "0x0033", "amd-sev-es": "0x0037", "amd-sev-snp": "0x00030000"}
"""Nova's policy for each model. Those of SEV forbid debugging and shared keys; that of SEV-SNP allows SMT."""


def add_host_devices(domain: ET.Element, spec: GuestSpec) -> None:
    """Add the devices of the flavor and of Cyborg, and memory encryption, to a domain that has its machine type."""
    handles = (row["attach_handle_info"] for row in spec.accelerators if row.get("attach_handle_type") == "PCI")
    devices = next(domain.iterfind("devices"))
    for address in (*spec.pci_devices, *map(_format_handle, handles)):
        devices.append(build_pci_device(address, managed=address not in spec.unmanaged_pci_devices))
    for device in list_mdevs(spec):
        element = add(devices, "hostdev", mode="subsystem", type="mdev", managed="no", model="vfio-pci")
        add(element, "source/address", uuid=device.uuid)
    if model := get_encryption_model(spec):
        _add_launch_security(domain, model)


def build_pci_device(address: str, *, managed: bool = True) -> ET.Element:
    """Build the element that passes a PCI device through. managed: libvirt takes it from its host driver."""
    element = ET.Element("hostdev", mode="subsystem", type="pci", managed="yes" if managed else "no")
    add(element, "source/address", **split_address(address))
    return element


def split_address(address: str) -> dict[str, str]:
    """Return the attributes of an `address` element for a PCI address."""
    return {name: f"0x{part}" for name, part in zip(_PCI_PARTS, re.split("[:.]", address), strict=True)}


def list_mdevs(spec: GuestSpec) -> tuple[MediatedDevice, ...]:
    """Return the mediated devices that the agent has claimed for a guest, and those that Cyborg has bound."""
    of_cyborg = (
        MediatedDevice(row["attach_handle_uuid"], _format_handle(info := row["attach_handle_info"]), info["asked_type"])
        for row in spec.accelerators
        if row.get("attach_handle_type") == "MDEV" and row.get("attach_handle_uuid")
    )
    return *spec.mdevs, *of_cyborg


def get_encryption_model(spec: GuestSpec) -> str | None:
    """Return the model of memory encryption that a guest's flavor or image requests, if any."""
    return memory_encryption.get_model(spec.flavor.get("extra_specs") or {}, spec.image.properties)


def _format_handle(info: dict[str, str]) -> str:
    return "{domain}:{bus}:{device}.{function}".format_map(info)


def _add_launch_security(domain: ET.Element, model: str) -> None:
    """Encrypt the guest's memory. libvirt finds the C-bit, and QEMU gives virtio devices `iommu_platform`."""
    if model not in _POLICIES:
        raise GuestAborted(reason=f"The libvirt driver does not support the memory encryption model {model}.")
    if "q35" not in next(domain.iterfind("os/type")).get("machine", ""):
        raise GuestFailed(reason="Encrypted memory needs a q35 machine; set hw_machine_type.")
    if model == "amd-sev-snp":
        hashes = "no" if domain.find("os/kernel") is None else "yes"
        security = add(domain, "launchSecurity", type="sev-snp", authorKey="no", vcek="yes", kernelHashes=hashes)
    else:
        security = add(domain, "launchSecurity", type="sev")
        put(domain, "memoryBacking/locked", "")  # encrypted pages cannot be moved or swapped
    add(security, "policy", _POLICIES[model])
    for features in domain.iterfind("features"):  # that device would need the host to read the guest's memory
        features[:] = [feature for feature in features if feature.tag != "vmcoreinfo"]
