"""Builds the CPU and memory elements of a domain, with the claimed NUMA cells, pinning and huge pages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import eq, le
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.core.numa import cpu_topology, cpus
from kilonova.core.numa.guest_topology import TopologyInvalid
from kilonova.core.numa.serialization import load_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.virt.driver import GuestAborted
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.domain_xml.elements import add, put
from kilonova.virt.libvirt.settings import LibvirtSettings

_SMALL_PAGE_KB: Final = 4
# Current distributions need x86-64-v2. Richer models emulate slowly, and Intel models make Linux enable KPTI.
_EMULATED_MODEL: Final = "qemu64"
_EMULATED_FLAGS: Final = ("ssse3", "sse4.1", "sse4.2", "popcnt", "-svm")


def build_cpu_model(settings: LibvirtSettings, model: str | None = None) -> ET.Element:
    """Return the <cpu> that all guests of a host have in common. model: replaces the first of `cpu_models`."""
    mode, models, flags = settings.cpu_mode or "host-model", settings.cpu_models, settings.cpu_model_extra_flags
    if settings.emulated and settings.cpu_mode is None:
        mode, models, flags = "custom", (_EMULATED_MODEL,), (*_EMULATED_FLAGS, *flags)
    if mode == "none":
        return ET.Element("cpu")
    cpu = ET.Element("cpu", mode=mode)
    if models:
        add(cpu, "model", model or models[0], fallback="forbid")
    policies = {flag.lstrip("+-").lower(): "disable" if flag.startswith("-") else "require" for flag in flags}
    for name, policy in policies.items():
        add(cpu, "feature", policy=policy, name=name)
    return cpu


def add_cpus(
    domain: ET.Element, settings: LibvirtSettings, spec: GuestSpec, cells: Sequence[CellFacts], model: str | None = None
) -> None:
    """Add the guest's CPU and memory elements to the domain. cells: the host's NUMA nodes."""
    claimed = load_guest(spec.numa_topology) if spec.numa_topology else None
    all_cpus = sum(cell.cpus for cell in cells)
    shared = cpus.parse_option(settings.cpu_shared_set, all_cpus) if settings.cpu_shared_set else 0
    unpinned = cpus.parse_option(settings.vcpu_pin_set, all_cpus) if settings.vcpu_pin_set else shared
    add(domain, "memory", spec.memory_mb, unit="MiB")
    add(domain, "vcpu", spec.vcpus, cpuset=cpus.format_mask(unpinned) if unpinned and not claimed else None)
    domain.append(build_cpu_model(settings, model))
    for row, count in zip(properties.TOPOLOGY, _choose_topology(spec, claimed), strict=True):
        put(domain, row.becomes, count)
    properties.apply([properties.ADDRESS_MODE], spec, domain)
    if properties.ADDRESS_MODE.get_value(spec) == "emulate":
        properties.apply([properties.ADDRESS_BITS], spec, domain)
    if claimed:
        for cell in claimed.cells:
            _add_cell(domain, cell)
        nodes = cpus.to_mask(cell.host_cell or 0 for cell in claimed.cells)
        add(domain, "numatune/memory", mode="strict", nodeset=cpus.format_mask(nodes))
        floating = {cell.id: cell.cpus & (unpinned or all_cpus) for cell in cells}
        _add_pinning(domain, claimed, floating, shared, realtime := _get_realtime_cpus(spec))
        if realtime:
            _add_realtime(domain, settings, realtime)
    if spec.strict:
        add(domain, "iothreads", 1)
        pin_io_threads(domain)


def pin_io_threads(domain: ET.Element) -> None:
    """Pin the domain's I/O threads, if it has any, like its emulator threads: off the CPUs of realtime vCPUs."""
    unpin_io_threads(domain)
    numbers = [thread.attrib["id"] for thread in domain.iterfind("iothreadids/iothread")]
    for emulator in domain.findall("cputune/emulatorpin"):
        for number in numbers or range(1, int(domain.findtext("iothreads", "0")) + 1):
            add(domain, "cputune/iothreadpin", iothread=number, cpuset=emulator.attrib["cpuset"])


def unpin_io_threads(domain: ET.Element) -> None:
    """Remove the pinning of the domain's I/O threads."""
    for tuning in domain.iterfind("cputune"):
        tuning[:] = [child for child in tuning if child.tag != "iothreadpin"]


def _choose_topology(spec: GuestSpec, claimed: GuestTopology | None) -> tuple[int, ...]:
    """Choose (sockets, cores, threads) within the limits.

    The closest to the preferred counts wins, then the one with the fewest threads, then with the most sockets.
    """
    preferred, limits = _get_constraints(spec)
    if claimed and not any(preferred) and not spec.strict:
        threads = min((core.bit_count() for cell in claimed.cells for core in cell.siblings), default=1)
        preferred = (len(claimed.cells), 0, threads)
    divisors = [count for count in range(1, spec.vcpus + 1) if spec.vcpus % count == 0]
    shapes = [(a, b, spec.vcpus // (a * b)) for a in divisors for b in divisors if a * b in divisors]
    allowed = [shape for shape in shapes if all(map(le, shape, limits))]
    if not allowed:
        raise GuestAborted(reason=f"{spec.vcpus} CPUs do not fit the limits of sockets, cores and threads.")
    return max(allowed, key=lambda shape: (sum(map(eq, shape, preferred)), -shape[2] if spec.strict else 0, shape))


def _get_constraints(spec: GuestSpec) -> tuple[cpu_topology.Counts, cpu_topology.Counts]:
    if not spec.strict:  # earlier releases took each number from the flavor, else from the image
        preferred = tuple(row.get_value(spec) or 0 for row in properties.TOPOLOGY)
        return preferred, tuple(row.get_value(spec) or spec.vcpus for row in properties.TOPOLOGY_LIMITS)
    try:
        return cpu_topology.get_constraints(spec.flavor.get("extra_specs") or {}, spec.image.properties)
    except TopologyInvalid as error:
        raise GuestAborted(reason=error.text) from None


def _add_cell(domain: ET.Element, cell: GuestCell) -> None:
    members = cpus.format_mask(cell.cpuset | cell.pcpuset)
    element = add(domain, "cpu/numa/cell", id=cell.id, cpus=members, memory=cell.memory_mb, unit="MiB")
    add(domain, "numatune/memnode", cellid=cell.id, mode="strict", nodeset=cell.host_cell)
    if (cell.page_size or 0) > _SMALL_PAGE_KB:
        element.set("memAccess", "shared")
        add(domain, "memoryBacking/hugepages/page", size=cell.page_size, unit="KiB", nodeset=cell.id)


def _add_pinning(
    domain: ET.Element, claimed: GuestTopology, floating: Mapping[int, int], shared: int, realtime: int
) -> None:
    """Add the pinning of vCPUs and emulator threads to the domain XML.

    claimed: the guest's claimed NUMA topology.
    floating: for each host NUMA cell, the mask of CPUs that unpinned vCPUs may use.
    realtime: the mask of the vCPUs whose host CPUs the emulator threads must not use, because they would never run.
    """
    used = ordinary = isolated = 0
    for cell in claimed.cells:
        masks = dict.fromkeys(cpus.list_cpus(cell.cpuset), floating[cell.host_cell or 0])
        masks |= {vcpu: cpus.to_mask([host_cpu]) for vcpu, host_cpu in cell.pinning}
        isolated |= cell.emulator
        for vcpu, mask in sorted(masks.items()):
            add(domain, "cputune/vcpupin", vcpu=vcpu, cpuset=cpus.format_mask(mask))
            used |= mask
            ordinary |= 0 if realtime >> vcpu & 1 else mask
    emulator = shared if claimed.emulator_threads == "share" else isolated
    add(domain, "cputune/emulatorpin", cpuset=cpus.format_mask(emulator or ordinary or used))


def _get_realtime_cpus(spec: GuestSpec) -> int:
    if not properties.REALTIME.get_value(spec):
        return 0
    all_cpus, mask = cpus.range_mask(spec.vcpus), properties.REALTIME_MASK.get_value(spec)
    return cpus.parse(mask, all_cpus=all_cpus) if mask else all_cpus


def _add_realtime(domain: ET.Element, settings: LibvirtSettings, realtime: int) -> None:
    priority = settings.realtime_scheduler_priority
    add(domain, properties.REALTIME.becomes, vcpus=cpus.format_mask(realtime), scheduler="fifo", priority=priority)
    add(domain, "memoryBacking/nosharepages")
    add(domain, "memoryBacking/locked")
