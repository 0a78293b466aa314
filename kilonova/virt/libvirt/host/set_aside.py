"""The resources of a guest of Nova that is set aside: the agent has not adopted it, and changes none of them.

The description comes from the domain, because the guest may have no server.
"""

from __future__ import annotations

import os
from xml.etree import ElementTree as ET

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.core.numa import cpus
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.core.pci.mdev import MediatedDevice
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.host import DedicatedResources


class GuestSetAside(GuestUnharmed):
    """A request has reached the agent for a guest that it could not adopt."""

    code, message = "guest_set_aside", "The host has a guest of server {server} that it could not adopt from Nova."


class SetAsideGuest(msgspec.Struct, frozen=True, omit_defaults=True):
    """A guest that is set aside.

    has_server: its server is on this host. Otherwise it is a leftover.
    resources: None if it has no dedicated CPUs, memory or devices.
    paths: its files, shared directories and, if it is active, block devices.
    taps: empty unless it is active.
    """

    has_server: bool = True
    vcpus: int = 0
    memory_mb: int = 0
    disk_gb: int = 0
    resources: DedicatedResources | None = None
    paths: frozenset[str] = frozenset()
    volumes: frozenset[str] = frozenset()
    taps: frozenset[str] = frozenset()


def list_paths(xml: ET.Element) -> frozenset[str]:
    """Return the `paths` of a domain. The device of an inactive one may now belong to another volume."""
    sources = [*xml.iterfind("devices/disk//source"), *xml.iterfind("devices/filesystem/source")]
    devices = (source.get("dev") for source in sources if "id" in xml.attrib)
    files = (source.get("file") or source.get("dir") for source in sources)
    return frozenset((*map(os.path.realpath, filter(None, devices)), *filter(None, files)))


def list_taps(xml: ET.Element) -> frozenset[str]:
    """Return the `taps` of a domain."""
    targets = xml.iterfind("devices/interface/target[@dev]") if "id" in xml.attrib else ()
    return frozenset(target.attrib["dev"] for target in targets)


def read_resources(
    xml: ET.Element, mdevs: tuple[MediatedDevice, ...], spec: GuestSpec | None = None
) -> DedicatedResources | None:
    """Return the NUMA cells and the devices of the host that a domain names.

    spec: that of its server, which also has idle sibling threads, and the devices of a suspended guest's ports.
    """
    cells = tuple(_read_cell(xml, node) for node in xml.iterfind("numatune/memnode"))
    topology = (spec.numa_topology if spec else "") or (dump_guest(GuestTopology(cells)) if cells else "")
    named = map(format_pci_address, xml.iterfind("devices/*/source/address[@function]"))
    addresses = tuple(sorted({*named, *(vif.pci_slot for vif in (spec.vifs if spec else ()))} - {""}))
    if not (topology or addresses or mdevs):
        return None
    return DedicatedResources(xml.findtext("uuid", ""), topology, addresses, mdevs=mdevs)


def format_pci_address(element: ET.Element) -> str:
    """Return the address of an <address>, such as 0000:81:00.1."""
    parts = {name: int(element.attrib[name], 16) for name in ("domain", "bus", "slot", "function")}
    return "{domain:04x}:{bus:02x}:{slot:02x}.{function:x}".format_map(parts)


def _read_cell(xml: ET.Element, node: ET.Element) -> GuestCell:
    """Describe the guest's cell of a <memnode>. libvirt has converted all sizes to KiB."""
    number = int(node.attrib["cellid"])
    cell = next(xml.iterfind(f"cpu/numa/cell[@id='{number}']"), ET.Element("cell"))
    vcpus = cpus.parse(cell.get("cpus", "0"))
    pins = ((int(pin.attrib["vcpu"]), pin.attrib["cpuset"]) for pin in xml.iterfind("cputune/vcpupin"))
    pinning = tuple((vcpu, int(cpu)) for vcpu, cpu in pins if vcpus >> vcpu & 1 and cpu.isdecimal())
    pinned = cpus.to_mask(vcpu for vcpu, _ in pinning)
    pages = xml.iterfind("memoryBacking/hugepages/page")
    sizes = (int(page.attrib["size"]) for page in pages if cpus.parse(page.get("nodeset", str(number))) >> number & 1)
    emulator = next((pin.attrib["cpuset"] for pin in xml.iterfind("cputune/emulatorpin")), "")
    return GuestCell(
        number,
        vcpus & ~pinned,
        pinned,
        int(cell.get("memory", 0)) // 1024,
        next(sizes, None),
        cpus.list_cpus(cpus.parse(node.attrib["nodeset"]))[0],
        pinning,
        1 << int(emulator) if pinning and emulator.isdecimal() else 0,
    )
