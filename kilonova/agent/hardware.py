"""Computes which CPUs, huge pages and PCI devices a host offers to guests, from driver data and options."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kilonova.agent.settings import AgentSettings
from kilonova.core.errors import Invalid
from kilonova.core.numa.cpus import parse
from kilonova.core.numa.topology import HostCell, HostTopology, Pages
from kilonova.core.pci.devices import AssignableDevice, list_assignable
from kilonova.virt.host import CellFacts, HostState


class CpuSetsInvalid(Invalid):
    """`[compute]cpu_shared_set` and `cpu_dedicated_set` overlap, or name CPUs that the host lacks."""

    code, message = "cpu_sets_invalid", "[compute]cpu_shared_set and cpu_dedicated_set cannot be used: {why}."


def get_cpu_sets(state: HostState, settings: AgentSettings) -> tuple[int, int]:
    """Return the bit masks of the host's shared and dedicated CPUs. Raises CpuSetsInvalid.

    On a host without NUMA cells, all CPUs are shared. If only the dedicated set is configured, none is shared.
    """
    all_cpus = 0
    for cell in state.cells:
        all_cpus |= cell.cpus
    if not all_cpus:
        return (1 << state.vcpus) - 1, 0
    dedicated = parse(settings.cpu_dedicated_set, all_cpus=all_cpus) if settings.cpu_dedicated_set else 0
    shared = (
        parse(settings.cpu_shared_set, all_cpus=all_cpus) if settings.cpu_shared_set else (0 if dedicated else all_cpus)
    )
    if shared & dedicated:
        raise CpuSetsInvalid(why="they have CPUs in common")
    if (shared | dedicated) & ~all_cpus:
        raise CpuSetsInvalid(why=f"the host has only {all_cpus.bit_count()} CPUs")
    return shared, dedicated


def build_topology(state: HostState, settings: AgentSettings) -> HostTopology | None:
    """Return the host's NUMA topology without any usage, or None if the driver reports no cells."""
    if not state.cells:
        return None
    shared, dedicated = get_cpu_sets(state, settings)
    return HostTopology(
        tuple(_build_cell(cell, shared, dedicated, settings.reserved_huge_pages) for cell in state.cells)
    )


def list_assignable_devices(state: HostState, settings: AgentSettings) -> tuple[AssignableDevice, ...]:
    """Return the host's PCI devices that match `[pci]device_spec`, and so may be assigned to guests."""
    return list_assignable(state.devices, settings.device_spec) if settings.device_spec else ()


def _build_cell(cell: CellFacts, shared: int, dedicated: int, reserved: Sequence[Mapping[str, str]]) -> HostCell:
    siblings = cell.cores if any(core.bit_count() > 1 for core in cell.cores) else ()
    pages = tuple(
        Pages(size, total, 0, min(total, _count_reserved_pages(cell.id, size, reserved))) for size, total in cell.pages
    )
    return HostCell(
        cell.id,
        cell.cpus & shared,
        cell.cpus & dedicated,
        cell.memory_mb,
        siblings=siblings,
        pages=pages,
        socket=cell.socket,
        physnets=cell.physnets,
        tunneled=cell.tunneled,
    )


def _count_reserved_pages(cell: int, size_kb: int, reserved: Sequence[Mapping[str, str]]) -> int:
    """Return the number of pages that `[DEFAULT]reserved_huge_pages` reserves for a cell and page size."""
    return sum(
        int(row.get("count", 0))
        for row in reserved
        if int(row.get("node", 0)) == cell and int(row.get("size", 0)) == size_kb
    )
