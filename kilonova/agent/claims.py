"""Claims dedicated host CPUs, memory pages and PCI devices for guests. A failed claim reschedules the build.

Claims are not stored separately: they are read from the guests that the driver lists. So no claim can leak, and a
restart changes nothing. While a guest is being created, its claim is held in memory, so that concurrent builds see the
claim.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import msgspec

from kilonova.agent import hardware
from kilonova.agent.memory_claims import MemoryClaims
from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import GuestSpec
from kilonova.core.errors import KilonovaError
from kilonova.core.numa.fit import add_all_usage
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.numa.serialization import dump_guest, dump_host, load_guest
from kilonova.core.numa.topology import HostTopology, Limits
from kilonova.core.pci import pools as pci
from kilonova.core.pci.devices import AssignableDevice
from kilonova.core.pci.placement import to_addresses
from kilonova.core.scheduling.host_fit import Fitted, FreeHardware, HardwareRequest, fit
from kilonova.virt.driver import Driver, Inventory, Pinning, need
from kilonova.virt.host import DedicatedResources


class ClaimRefused(KilonovaError):
    """The host no longer has room for the guest's NUMA cells or PCI devices; another host may."""

    code, message = "claim_refused", "The chosen host has no place for the server: {reason}."


@dataclass(frozen=True, slots=True)
class _Hardware:
    """The NUMA topology and PCI devices that a host offers when it has no guests."""

    topology: HostTopology | None
    devices: tuple[AssignableDevice, ...]


@dataclass(frozen=True, slots=True)
class FreeResources:
    """A host's free NUMA resources and PCI pools, serialized by `core.numa.serialization` and `core.pci.pools`."""

    numa_topology: str | None = None
    pci_stats: str | None = None


NO_FREE_RESOURCES = FreeResources()


class Claims:
    """Thread-safe claims of pinned CPUs, huge pages and PCI devices on an agent's hosts."""

    def __init__(self, driver: Driver, settings: AgentSettings) -> None:
        self._driver, self.settings = driver, settings
        self._inventory = need(driver, Inventory)
        self.memory = MemoryClaims(driver, settings)
        self._lock = threading.Lock()
        self._pending: dict[str, dict[str, DedicatedResources]] = {}
        self._hardware_cache: dict[tuple[object, ...], _Hardware] = {}

    def has_dedicated_hardware(self, host: str) -> bool:
        """Return whether the host has a NUMA topology or PCI devices that it can dedicate to guests."""
        offered_hardware = self._get_hardware(host)
        return offered_hardware.topology is not None or bool(offered_hardware.devices)

    @contextmanager
    def claim(
        self,
        host: str,
        guest: GuestSpec,
        limits: Mapping[str, float] = {},
        providers: Mapping[str, Sequence[str]] = {},
        *,
        beside: bool = False,
    ) -> Iterator[GuestSpec]:
        """Reserve a guest's dedicated CPUs, pages and PCI devices while the `with` block creates the guest.

        Yields the guest's spec with these resources filled in. A guest that is already on the host keeps its resources.
        Raises ClaimRefused.

        limits: the scheduler's allocation ratios.
        providers: the resource providers claimed for each PCI request.
        beside: claim new resources for a second copy of the guest, as in a resize.
        """
        request = _build_request(guest)
        if not request:
            yield guest
            return
        with self._lock:
            held = self._allocate(host, guest.uuid, request, limits, providers, beside)
            self._pending.setdefault(host, {})[guest.uuid] = held
        try:
            offered = self._get_hardware(host).devices
            unmanaged = {row.device.address for row in offered if row.tags.get("managed") == "false"}
            yield msgspec.structs.replace(
                guest,
                numa_topology=held.numa_topology,
                pci_devices=held.pci_devices,
                unmanaged_pci_devices=tuple(address for address in held.pci_devices if address in unmanaged),
            )
        finally:
            with self._lock:
                if self._pending[host].get(guest.uuid) is held:  # else another start of the guest has taken it over
                    del self._pending[host][guest.uuid]

    def get_free_resources(self, hosts: Sequence[str]) -> dict[str, FreeResources]:
        """Return the free NUMA and PCI resources by host. Omits hosts that have none to dedicate."""
        relevant = [host for host in hosts if self.has_dedicated_hardware(host)]
        if not relevant:
            return {}
        held = need(self._driver, Pinning).held(relevant)
        return {host: self._serialize_free(self._get_hardware(host), held.get(host, ())) for host in relevant}

    def _allocate(
        self,
        host: str,
        server: str,
        request: HardwareRequest,
        limits: Mapping[str, float],
        providers: Mapping[str, Sequence[str]],
        beside: bool,
    ) -> DedicatedResources:
        existing = {row.server: row for row in need(self._driver, Pinning).held([host]).get(host, ())}
        if server in existing and not beside:  # the command is repeated, and its guest exists
            return existing[server]
        pending = [row for row in self._pending.get(host, {}).values() if row.server != server]
        others = list(dict.fromkeys((*existing.values(), *pending)))
        offered_hardware = self._get_hardware(host)
        ratios = Limits(**limits) if limits else None
        pack = self.settings.packing_host_numa_cells_allocation_strategy
        available = self._compute_free_hardware(offered_hardware, others)
        cards = to_addresses(self._inventory.identity(host).uuid, providers, available.pools) if providers else None
        fitted = fit(available, request, ratios, providers=cards, pack=pack)
        if not isinstance(fitted, Fitted):
            raise ClaimRefused(host=host, reason=str(fitted))
        topology = "" if fitted.topology is None else dump_guest(fitted.topology)
        return DedicatedResources(server, topology, self._choose_devices(offered_hardware.devices, fitted, others))

    def _get_hardware(self, host: str) -> _Hardware:
        """Return a host's NUMA topology and PCI devices. Identical hosts, the usual case, share a cache entry."""
        state = self._inventory.state(host)
        kind = (state.vcpus, state.cells, state.devices)
        offered_hardware = self._hardware_cache.get(kind)
        if offered_hardware is None:
            offered_hardware = _Hardware(
                hardware.build_topology(state, self.settings), hardware.list_assignable_devices(state, self.settings)
            )
            self._hardware_cache[kind] = offered_hardware
        return offered_hardware

    def _compute_free_hardware(self, offered_hardware: _Hardware, held: Sequence[DedicatedResources]) -> FreeHardware:
        topology = offered_hardware.topology
        if topology is not None:
            topology = add_all_usage(topology, (load_guest(row.numa_topology) for row in held if row.numa_topology))
        providers = self.settings.report_in_placement
        return FreeHardware(
            topology, pci.build_pools(offered_hardware.devices, _list_used_addresses(held), providers=providers)
        )

    def _serialize_free(self, offered_hardware: _Hardware, held: Sequence[DedicatedResources]) -> FreeResources:
        available = self._compute_free_hardware(offered_hardware, held)
        topology = None if available.topology is None else dump_host(available.topology)
        return FreeResources(topology, pci.to_json(available.pools) if offered_hardware.devices else None)

    def _choose_devices(
        self, devices: Sequence[AssignableDevice], fitted: Fitted, others: Sequence[DedicatedResources]
    ) -> tuple[str, ...]:
        """Choose the addresses of free devices from the selected PCI pools, lowest first."""
        families, providers = pci.find_families(devices), self.settings.report_in_placement
        chosen: list[str] = []
        for picks in fitted.devices:
            for kind, count in picks:
                free = pci.list_free(devices, [*_list_used_addresses(others), *chosen])
                matching = [row for row in free if pci.get_pool_key(row, families, providers=providers) == kind]
                chosen += [row.device.address for row in matching[:count]]
        return tuple(chosen)


def _build_request(guest: GuestSpec) -> HardwareRequest:
    extra_specs = guest.flavor.get("extra_specs") or {}
    topology = build_guest_topology(guest.vcpus, guest.memory_mb, extra_specs, guest.image.properties)
    return HardwareRequest(topology, guest.pci_requests)


def _list_used_addresses(held: Sequence[DedicatedResources]) -> list[str]:
    return [address for row in held for address in row.pci_devices]
