"""Computes which CPUs, huge pages and PCI devices a host offers to guests, from driver data and options."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence

from kilonova.agent import reserved_pages
from kilonova.agent.settings import AgentSettings
from kilonova.core.errors import Invalid
from kilonova.core.numa.cpus import MAX_CPUS, CpuSetInvalid, format_mask, parse_option, range_mask
from kilonova.core.numa.topology import HostCell, HostTopology, Pages
from kilonova.core.pci import mdev
from kilonova.core.pci.devices import AssignableDevice, DeviceSpecInvalid, PciDevice, list_assignable
from kilonova.virt.host import CellFacts, HostState

LOG = logging.getLogger(__name__)


class CpuSetsInvalid(Invalid):
    """The options with sets of host CPUs are malformed, conflict, or name CPUs that the host lacks."""

    code, message = "cpu_sets_invalid", "{option} cannot be used: {why}."


_SHARED, _DEDICATED, _PIN_SET = "[compute] cpu_shared_set", "[compute] cpu_dedicated_set", "[DEFAULT] vcpu_pin_set"


def get_cpu_sets(state: HostState, settings: AgentSettings) -> tuple[int, int]:
    """Return the bit masks of the host's CPUs that count as VCPU and as PCPU. Raises CpuSetsInvalid.

    If only the dedicated set is configured, none is shared. A host without NUMA cells has no dedicated CPUs.
    """
    all_cpus = sum(cell.cpus for cell in state.cells)
    if not all_cpus:  # a simulated host, which takes the configuration of a larger one
        all_cpus = (1 << state.vcpus) - 1
        return _parse_cpu_sets(settings, all_cpus)[_PIN_SET] & all_cpus or all_cpus, 0
    sets = _parse_cpu_sets(settings, all_cpus)
    for option, mask in sets.items():
        if mask & ~all_cpus:
            raise CpuSetsInvalid(option=option, why=f"the host has only the CPUs {format_mask(all_cpus)}")
    _check_overlap(sets)
    return sets[_PIN_SET] or sets[_SHARED] or (0 if sets[_DEDICATED] else all_cpus), sets[_DEDICATED]


def check_options(settings: AgentSettings) -> None:
    """Check what can be checked of the options for CPUs and PCI devices without a real host. Raises Invalid."""
    sets = _parse_cpu_sets(settings, range_mask(MAX_CPUS))
    # A set of only exclusions stands for the other CPUs of the host, which are not known here.
    _check_overlap({option: 0 if mask.bit_length() == MAX_CPUS else mask for option, mask in sets.items()})
    _check_placement_tags(settings)


def check_host(state: HostState, settings: AgentSettings) -> None:
    """Warn about the options for CPUs, huge pages and PCI devices that have no effect on a host. Raises Invalid."""
    get_cpu_sets(state, settings)
    if not state.cells:
        _warn_about_cpu_sets(state, settings)
    reserved_pages.warn_about_missing_pages(settings.reserved_huge_pages, state.cells)
    _check_placement_tags(settings)
    _check_selected_devices(state.devices, settings)
    _check_mdev_types(state, settings)


def _parse_cpu_sets(settings: AgentSettings, all_cpus: int) -> dict[str, int]:
    """Return the mask of each option's CPUs, or 0 if it is unset. Raises CpuSetsInvalid."""
    if settings.vcpu_pin_set and settings.cpu_dedicated_set:
        raise CpuSetsInvalid(option=_PIN_SET, why=f"{_DEDICATED} replaces it; unset one of them")
    texts = {_DEDICATED: settings.cpu_dedicated_set, _SHARED: settings.cpu_shared_set, _PIN_SET: settings.vcpu_pin_set}
    return {option: _parse_cpus(option, text, all_cpus) if text else 0 for option, text in texts.items()}


def _parse_cpus(option: str, text: str, all_cpus: int) -> int:
    try:
        mask = parse_option(text, all_cpus)
    except CpuSetInvalid as error:
        raise CpuSetsInvalid(option=option, why=error.details["why"]) from None
    if not mask:
        raise CpuSetsInvalid(option=option, why=f"{text!r} leaves no CPU")
    return mask


def _check_overlap(sets: Mapping[str, int]) -> None:
    if both := sets[_SHARED] & sets[_DEDICATED]:
        raise CpuSetsInvalid(option=_SHARED, why=f"{_DEDICATED} has {format_mask(both)} too")


def _warn_about_cpu_sets(state: HostState, settings: AgentSettings) -> None:
    """Warn about the sets of CPUs that a host without NUMA cells does not apply as they are written."""
    all_cpus = (1 << state.vcpus) - 1
    sets = _parse_cpu_sets(settings, all_cpus)
    for option in (_SHARED, _DEDICATED):
        if sets[option]:
            LOG.warning("%s has no effect on a host without NUMA cells; see [simulated] numa_cells", option)
    if missing := sets[_PIN_SET] & ~all_cpus:
        used = format_mask(get_cpu_sets(state, settings)[0])
        LOG.warning("%s names the CPUs %s, which the host lacks; guests get %s", _PIN_SET, format_mask(missing), used)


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
    """Return the host's PCI devices that match `[pci] device_spec`, and so may be assigned to guests."""
    return list_assignable(state.devices, settings.device_spec) if settings.device_spec else ()


def _check_placement_tags(settings: AgentSettings) -> None:
    for spec in () if settings.report_in_placement else settings.device_spec:
        if spec.tags.get("one_time_use") == "true":
            raise DeviceSpecInvalid(text=spec.text, why="one_time_use needs [pci] report_in_placement")
        if spec.tags.keys() & {"resource_class", "traits"}:
            LOG.warning("[pci] device_spec %s: resource_class and traits need [pci] report_in_placement", spec.text)


def _check_selected_devices(devices: Iterable[PciDevice], settings: AgentSettings) -> None:
    """Warn about entries of `[pci] device_spec` that have no effect on a host. Raises DeviceSpecInvalid."""
    assignable = list_assignable(devices, settings.device_spec)
    for spec in settings.device_spec:
        selected = [item.device for item in assignable if item.tags is spec.tags]
        if not selected:
            LOG.warning("[pci] device_spec %s matches no device, or only those of earlier entries", spec.text)
        if spec.tags.get("one_time_use") == "true" and any(device.parent for device in selected):
            raise DeviceSpecInvalid(text=spec.text, why="one_time_use is not possible for virtual functions")


def _check_mdev_types(state: HostState, settings: AgentSettings) -> None:
    offered = {capacity.type for capacity, _ in mdev.list_offered(state.mdevs, settings.mdev_types)}
    for row in settings.mdev_types:
        if row.name not in offered:
            LOG.warning(
                "[devices] enabled_mdev_types: no device offers %s. Check the host's driver, and device_addresses and "
                "max_instances in [mdev_%s]; only the first type without device_addresses is used",
                row.name,
                row.name,
            )


def _build_cell(
    cell: CellFacts, shared: int, dedicated: int, reserved: Sequence[reserved_pages.ReservedPages]
) -> HostCell:
    siblings = cell.cores if any(core.bit_count() > 1 for core in cell.cores) else ()
    pages = tuple(
        Pages(size, total, 0, min(total, reserved_pages.count_pages(reserved, cell.id, size)))
        for size, total in cell.pages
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
