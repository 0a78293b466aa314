"""Reads a host's CPU and NUMA nodes from libvirt's capabilities, and its PCI devices from sysfs."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.core.numa import cpus
from kilonova.core.pci.addresses import is_address
from kilonova.core.pci.devices import DeviceType, PciDevice
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.host import sysfs

_QEMU_WITH_SEV_ES: Final = 8_000_000


def parse_cpu_info(capabilities: ET.Element) -> dict[str, Any]:
    """Return the host's CPU as the API shows it."""
    topology = {"cells": len(parse_cells(capabilities))}
    for element in capabilities.iterfind("host/cpu/topology"):
        topology |= {level: int(element.attrib[level]) for level in ("sockets", "cores", "threads")}
    return {
        **{key: capabilities.findtext(f"host/cpu/{key}") for key in ("arch", "model", "vendor")},
        "topology": topology,
        "features": sorted(feature.attrib["name"] for feature in capabilities.iterfind("host/cpu/feature")),
    }


def parse_cells(capabilities: ET.Element) -> tuple[CellFacts, ...]:
    """Return the NUMA nodes, with the CPUs that are online."""
    return tuple(map(_parse_cell, capabilities.iterfind("host/topology/cells/cell")))


def _parse_cell(cell: ET.Element) -> CellFacts:
    online = [cpu.attrib for cpu in cell.iterfind("cpus/cpu[@siblings]")]
    sockets = {int(cpu["socket_id"]) for cpu in online}
    return CellFacts(
        id=int(cell.attrib["id"]),
        cpus=cpus.to_mask(int(cpu["id"]) for cpu in online),
        cores=tuple(sorted({cpus.parse(cpu["siblings"]) for cpu in online})),
        memory_mb=int(cell.findtext("memory", "0")) // 1024,
        pages=tuple((int(pages.attrib["size"]), int(pages.text or 0)) for pages in cell.iterfind("pages")),
        socket=sockets.pop() if len(sockets) == 1 else None,
    )


def scale_cell(cell: CellFacts, fraction: float) -> CellFacts:
    """Return a NUMA node scaled to a fraction of its memory, for hosts that share one machine."""
    pages = tuple((size, int(count * fraction)) for size, count in cell.pages)
    return replace(cell, memory_mb=int(cell.memory_mb * fraction), pages=pages)


def count_encrypted_guests(domain_capabilities: ET.Element, qemu_version: int) -> dict[str, int]:
    """Return how many guests can have encrypted memory, for each model that kernel, QEMU and libvirt support.

    SEV-ES and SEV-SNP share their keys, so a host offers only the newer one that its kernel has enabled.
    """
    sev = domain_capabilities.find("features/sev[@supported='yes']")
    if sev is None or not sysfs.is_kvm_amd_enabled("sev"):
        return {}
    counts, shared = {"amd-sev": int(sev.findtext("maxGuests", "0"))}, int(sev.findtext("maxESGuests", "0"))
    if sysfs.is_kvm_amd_enabled("sev_snp"):
        if domain_capabilities.find("features/launchSecurity/enum[@name='sectype'][value='sev-snp']") is not None:
            counts["amd-sev-snp"] = shared
    elif sysfs.is_kvm_amd_enabled("sev_es") and qemu_version >= _QEMU_WITH_SEV_ES:
        counts["amd-sev-es"] = shared
    return {model: count for model, count in counts.items() if count}


def list_pci_devices(directory: Path = Path("/sys/bus/pci/devices")) -> tuple[PciDevice, ...]:
    """List all PCI devices from sysfs, sorted by address."""
    devices = []
    for path in sorted(directory.glob("*")):
        with suppress(FileNotFoundError):  # virtual functions come and go
            if is_address(path.name):
                devices.append(_read_pci_device(path))
    return tuple(devices)


def _read_pci_device(path: Path) -> PciDevice:
    vendor, product = ((path / name).read_text().strip().removeprefix("0x") for name in ("vendor", "device"))
    node = int((path / "numa_node").read_text()) if (path / "numa_node").exists() else -1
    parent = (path / "physfn").resolve().name if (path / "physfn").exists() else None
    kind: DeviceType = "type-VF" if parent else "type-PF" if (path / "sriov_totalvfs").exists() else "type-PCI"
    devname = min((interface.name for interface in path.glob("net/*")), default=None)
    return PciDevice(path.name, vendor, product, kind, node if node >= 0 else None, parent, devname)
