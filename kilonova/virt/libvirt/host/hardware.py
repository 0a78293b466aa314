"""Reads a host's CPU, NUMA nodes and memory encryption from libvirt's capabilities."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.core.numa import cpus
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
