"""NUMA topology and PCI devices of a request: parsing, request groups for Placement, limits for the agent's claim."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from msgspec.structs import replace

from kilonova.core import aliases
from kilonova.core.pci.placement import build_request_groups, get_providers
from kilonova.core.scheduling.host_fit import HardwareRequest, hardware_request
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.candidates import Candidates
from kilonova.scheduler.host_state import HostState, fit_guest
from kilonova.scheduler.settings import SchedulerSettings


def requested_hardware(spec: RequestSpec, settings: SchedulerSettings | None = None) -> HardwareRequest:
    """Return the server's NUMA topology and PCI requests; the result is falsy if it has neither.

    settings: needed to choose the same NUMA cells as the host will.
    Raises TopologyInvalid if the requested topology is invalid.
    """
    guest = hardware_request(spec.flavor, spec.image.properties, spec.pci_requests)
    packs = settings is not None and settings.packing_host_numa_cells_allocation_strategy
    return dataclasses.replace(guest, pack=True) if packs and guest else guest


def with_devices(spec: RequestSpec) -> RequestSpec:
    """Return the spec with a Placement request group for each of its PCI devices.

    Raises AliasAmbiguous if a PCI alias is ambiguous.
    """
    return replace(spec, requested_resources=(*spec.requested_resources, *build_request_groups(spec.pci_requests)))


def with_offers(states: Sequence[HostState], spec: RequestSpec, candidates: Candidates) -> list[HostState]:
    """Return the host states with `offers` set to the device providers of each of their allocation candidates."""
    return [
        replace(
            state, offers=tuple(get_providers(spec.pci_requests, row) for row in candidates.list_mappings(state.uuid))
        )
        for state in states
    ]


def offer_of(state: HostState, guest: HardwareRequest) -> int:
    """Return the index of the host's first allocation candidate whose PCI devices fit the guest."""
    return fit_guest(state, guest)[1] if state.offers else 0


def limits_for(state: HostState, guest: HardwareRequest) -> dict[str, float]:
    """Return the allocation ratios that the agent's claim must respect; empty for a guest without a NUMA topology."""
    if guest.topology is None:
        return {}
    return {
        "cpu_allocation_ratio": state.limits.cpu_allocation_ratio,
        "ram_allocation_ratio": state.limits.ram_allocation_ratio,
    }


aliases.install(globals())
