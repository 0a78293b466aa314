"""Computes which CPUs, huge pages and PCI devices a host offers to guests, from driver data and options."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence

from kilonova.agent.settings import AgentSettings
from kilonova.core.errors import Invalid
from kilonova.core.numa.cpus import CpuSetInvalid, format_mask, parse_option
from kilonova.core.numa.topology import HostCell, HostTopology, Pages
from kilonova.core.pci.devices import AssignableDevice, DeviceSpecInvalid, PciDevice, list_assignable
from kilonova.virt.host import CellFacts, HostState

LOG = logging.getLogger(__name__)


class CpuSetsInvalid(Invalid):
    """The options with sets of host CPUs are malformed, conflict, or name CPUs that the host lacks."""

    code, message = "cpu_sets_invalid", "{option} cannot be used: {why}."


_SHARED, _DEDICATED, _PIN_SET = "[compute]cpu_shared_set", "[compute]cpu_dedicated_set", "[DEFAULT]vcpu_pin_set"


def get_cpu_sets(state: HostState, settings: AgentSettings) -> tuple[int, int]:
    """Return the bit masks of the host's CPUs that count as VCPU and as PCPU. Raises CpuSetsInvalid.

    If only the dedicated set is configured, none is shared. A host without NUMA cells has no dedicated CPUs.
    """
    if settings.vcpu_pin_set and settings.cpu_dedicated_set:
        raise CpuSetsInvalid(option=_PIN_SET, why=f"{_DEDICATED} replaces it; unset one of them")
    all_cpus = sum(cell.cpus for cell in state.cells)
    if not all_cpus:  # a simulated host, which takes the configuration of a larger one
        all_cpus = (1 << state.vcpus) - 1
        return _parse_cpus(_PIN_SET, settings.vcpu_pin_set, all_cpus, strict=False) & all_cpus or all_cpus, 0
    dedicated = _parse_cpus(_DEDICATED, settings.cpu_dedicated_set, all_cpus)
    shared = _parse_cpus(_SHARED, settings.cpu_shared_set, all_cpus)
    if shared & dedicated:
        raise CpuSetsInvalid(option=_SHARED, why=f"{_DEDICATED} has {format_mask(shared & dedicated)} too")
    return _parse_cpus(_PIN_SET, settings.vcpu_pin_set, all_cpus) or shared or (0 if dedicated else all_cpus), dedicated


def _parse_cpus(option: str, text: str | None, all_cpus: int, *, strict: bool = True) -> int:
    """Return the mask of an option's CPUs, or 0 if it is unset. strict: refuse CPUs that the host lacks."""
    if not text:
        return 0
    try:
        mask = parse_option(text, all_cpus)
    except CpuSetInvalid as error:
        raise CpuSetsInvalid(option=option, why=error.details["why"]) from None
    if not mask:
        raise CpuSetsInvalid(option=option, why=f"{text!r} leaves no CPU")
    if strict and mask & ~all_cpus:
        raise CpuSetsInvalid(option=option, why=f"the host has only the CPUs {format_mask(all_cpus)}")
    return mask


def build_topology(state: HostState, settings: AgentSettings) -> HostTopology | None:
    """Return the host's NUMA topology without any usage, or None if the driver reports no cells."""
    if not state.cells:
        return None
    shared, dedicated = get_cpu_sets(state, settings)
    if settings.vcpu_pin_set:  # pinned guests use the same CPUs as the others, and claim them as VCPU
        dedicated = shared
    return HostTopology(
        tuple(_build_cell(cell, shared, dedicated, settings.reserved_huge_pages) for cell in state.cells)
    )


def list_assignable_devices(state: HostState, settings: AgentSettings) -> tuple[AssignableDevice, ...]:
    """Return the host's PCI devices that match `[pci]device_spec`, and so may be assigned to guests."""
    return list_assignable(state.devices, settings.device_spec) if settings.device_spec else ()


def check_device_specs(devices: Iterable[PciDevice], settings: AgentSettings) -> None:
    """Warn about entries of `[pci]device_spec` that have no effect on a host. Raises DeviceSpecInvalid."""
    assignable = list_assignable(devices, settings.device_spec)
    for spec in settings.device_spec:
        if not settings.report_in_placement:
            if spec.tags.get("one_time_use") == "true":
                raise DeviceSpecInvalid(text=spec.text, why="one_time_use needs [pci]report_in_placement")
            if spec.tags.keys() & {"resource_class", "traits"}:
                LOG.warning("[pci]device_spec %s: resource_class and traits need [pci]report_in_placement", spec.text)
        selected = [item.device for item in assignable if item.tags is spec.tags]
        if not selected:
            LOG.warning("[pci]device_spec %s matches no device, or only those of earlier entries", spec.text)
        if spec.tags.get("one_time_use") == "true" and any(device.parent for device in selected):
            raise DeviceSpecInvalid(text=spec.text, why="one_time_use is not possible for virtual functions")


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
