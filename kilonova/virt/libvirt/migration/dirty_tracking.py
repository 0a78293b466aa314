"""Works around a bug in QEMU before 9.0 that corrupts the memory of emulated guests in a live migration.

QEMU collects dirty pages 64 at a time, and then fails to re-arm write tracking for them in the emulated CPU. The
destination silently gets stale pages. If the memory size is not a multiple of 64 pages, QEMU uses another code path,
which is correct. libvirt rounds sizes to MiB, so the unaligned size is passed on QEMU's command line.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from kilonova.virt.libvirt.domain_xml.elements import to_text
from kilonova.virt.libvirt.host.hypervisor import Hypervisor

_FIXED_IN: Final = 9_000_000
_QEMU: Final = "http://libvirt.org/schemas/domain/qemu/1.0"
_COMMAND_LINE: Final = f"{{{_QEMU}}}commandline"
_EXTRA_KIB: Final = 8  # the unit of QEMU's sizes
_NEEDS_ROUND_SIZE: Final = ("cpu/numa", "memoryBacking", "os[@firmware='efi']", "os/loader")


def apply_workaround(host: Hypervisor, xml: str, memory_mb: int) -> str:
    """Return a new domain's XML with an unaligned memory size, if it needs the workaround and supports it."""
    domain = ET.fromstring(xml)
    if is_reliable(host, domain) or any(map(domain.findall, _NEEDS_ROUND_SIZE)):
        return xml
    size, line = f"{memory_mb * 1024 + _EXTRA_KIB}k", ET.SubElement(domain, _COMMAND_LINE)
    for word in ("-m", size, "-object", f"memory-backend-ram,id=odd,size={size}", "-machine", "memory-backend=odd"):
        ET.SubElement(line, f"{{{_QEMU}}}arg", value=word)
    return to_text(domain)


def is_reliable(host: Hypervisor, domain: ET.Element) -> bool:
    """Return whether QEMU tracks all memory writes of the guest. If not, it must be paused to migrate."""
    if domain.get("type") != "qemu" or domain.findall(_COMMAND_LINE):
        return True
    return bool(host.connection.get().getVersion() >= _FIXED_IN)
