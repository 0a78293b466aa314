"""Claims dedicated host CPUs, memory pages, PCI devices and mediated devices. A failed claim reschedules the build.

Claims are not stored separately: they are read from the guests that the driver lists. So no claim can leak, and a
restart changes nothing. While a guest is being created, its claim is held in memory, so that concurrent builds see the
claim.

The function of an SR-IOV port is chosen earlier, because Neutron needs its address. That choice is only a reservation:
other guests avoid the function as long as the host has an alternative, so a reservation never needs to be released.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Final

import msgspec

from kilonova.agent import device_fit, hardware, mdev_claims
from kilonova.agent.device_fit import ClaimRefused, OfferedHardware
from kilonova.agent.memory_claims import MemoryClaims
from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import GuestSpec, Vif
from kilonova.bus.port_devices import ChoosePortDevices, PortDevices
from kilonova.core import clock, states
from kilonova.core.data_classes import dataclass
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.numa.serialization import dump_host
from kilonova.core.pci import mdev, ports
from kilonova.core.pci import pools as pci
from kilonova.core.pci.held_devices import HeldDevice, list_held
from kilonova.core.scheduling.host_fit import HardwareRequest
from kilonova.virt.driver import Driver, GuestNotFound, GuestUnharmed, Inventory, Lifecycle, Pinning, need, offers
from kilonova.virt.guest_specs import StoredSpecs
from kilonova.virt.host import DedicatedResources

_ACTIVE: Final = (states.RUNNING, states.POWER_PAUSED)
_RESERVATION_S: Final = 900.0  # longer than a build usually waits for its volumes

Allocator = Callable[[Sequence[DedicatedResources]], DedicatedResources]
"""A function that chooses resources, given those that others hold. Raises ClaimRefused."""


@dataclass(frozen=True, slots=True)
class FreeResources:
    """A host's free NUMA resources and PCI pools, serialized by `core.numa.serialization` and `core.pci.pools`.

    held_devices: the other PCI devices, which an export to Nova needs.
    """

    numa_topology: str | None = None
    pci_stats: str | None = None
    held_devices: tuple[HeldDevice, ...] = ()


NO_FREE_RESOURCES = FreeResources()


class Claims:
    """Thread-safe claims of pinned CPUs, huge pages, PCI devices and mediated devices on an agent's hosts.

    placement: tells on which parent devices a server has its mediated devices.
    adopted_cards: see `ResourceTracker.get_adopted_cards`.
    """

    def __init__(
        self,
        driver: Driver,
        settings: AgentSettings,
        placement: mdev_claims.Allocations | None = None,
        adopted_cards: Callable[[str], Mapping[str, str]] = lambda root: {},
    ) -> None:
        self._adopted_cards = adopted_cards
        self._driver, self.settings, self._placement = driver, settings, placement
        self._inventory = need(driver, Inventory)
        self.memory = MemoryClaims(driver, settings)
        self._lock = threading.Lock()
        # Both are by host, and then by the id of the server, or of a port that is attached to an existing guest.
        self._pending: dict[str, dict[str, DedicatedResources]] = {}
        self._reserved: dict[str, dict[str, tuple[float, DedicatedResources]]] = {}
        self._hardware_cache: dict[tuple[object, ...], OfferedHardware] = {}

    def has_dedicated_hardware(self, host: str) -> bool:
        """Return whether the host has a NUMA topology or PCI devices that it can dedicate to guests."""
        offered = self._get_hardware(host)
        return offered.topology is not None or bool(offered.devices)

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
        """Hold a guest's dedicated CPUs, pages and devices while the `with` block creates the guest.

        Yields the guest's spec with these resources filled in. A guest that is already on the host keeps its resources.
        Raises ClaimRefused.

        limits: the scheduler's allocation ratios.
        providers: the resource providers claimed for each PCI request.
        beside: claim new resources for a second copy of the guest, as in a resize.
        """
        request, classes = _build_request(guest), mdev_claims.list_requested_classes(guest, self.settings.mdev_types)
        if not request and not (classes and offers(self._driver, Pinning)):
            yield guest
            return
        offered, slots = self._get_hardware(host), {vif.id: vif.pci_slot for vif in guest.vifs if vif.pci_request}
        amounts = self._fetch_mdev_amounts(host, guest.uuid, classes, beside) if classes else {}
        if guest.pci_requests and not beside:
            with suppress(GuestNotFound):
                self.check_devices(host, guest.uuid)

        def allocate(others: Sequence[DedicatedResources]) -> DedicatedResources:
            existing = None if beside else _find(others, guest.uuid)
            if existing is not None:  # the guest is restarted, or the command is repeated
                return device_fit.keep(existing, slots, others)
            root = self._inventory.identity(host).uuid if providers else ""
            held = offered.select(slots).fit(guest.uuid, request, others, limits, providers, root)
            return replace(held, mdevs=self._choose_mdevs(host, amounts, others))

        with self._hold(host, guest.uuid, allocate) as held:
            unmanaged = {row.device.address for row in offered.devices if row.tags.get("managed") == "false"}
            yield msgspec.structs.replace(
                guest,
                numa_topology=held.numa_topology,
                pci_devices=held.pci_devices,
                unmanaged_pci_devices=tuple(address for address in held.pci_devices if address in unmanaged),
                mdevs=held.mdevs,
            )

    def check_devices(self, host: str, server: str) -> None:
        """Raise GuestUnharmed if an inactive guest would get a PCI device that `[pci] device_spec` does not offer.

        A reboot of the host can give the address of a guest's device to another one. The driver compares vendor and
        product IDs, so this is only for aliases that name none. Raises GuestNotFound.
        """
        if not (self.settings.for_host(host).device_spec and offers(self._driver, StoredSpecs)):
            return
        guest = need(self._driver, StoredSpecs).spec(host, server)
        models = (model for request in guest.pci_requests for model in request.specs)
        if all({"vendor_id", "product_id"} <= model.keys() for model in models):
            return
        offered = {row.device.address for row in self._get_hardware(host).devices}
        is_active = need(self._driver, Lifecycle).guest(host, server).power_state in _ACTIVE
        if not (is_active or offered.issuperset(guest.pci_devices)):
            raise GuestUnharmed(reason="the host offers no device at the address of one of its PCI devices")

    @contextmanager
    def claim_port(self, host: str, server: str, vif: Vif | None) -> Iterator[None]:
        """Hold the function of an SR-IOV or vDPA port while the `with` block attaches it. Raises ClaimRefused."""
        if vif is None or vif.pci_request is None:
            yield
            return
        offered, request = self._get_hardware(host).select({vif.id: vif.pci_slot}), vif.pci_request

        def allocate(others: Sequence[DedicatedResources]) -> DedicatedResources:
            if (existing := _find(others, server)) is not None and vif.pci_slot in existing.port_devices:
                return DedicatedResources(vif.id, "", (), (vif.pci_slot,))  # the command is repeated
            return offered.fit_ports(vif.id, (request,), others)

        with self._hold(host, vif.id, allocate):
            yield

    def choose_port_devices(self, request: ChoosePortDevices) -> PortDevices:
        """Choose and reserve a function for each port of a request."""
        offered = self._get_hardware(request.host).select_cards(request.cards)
        port_ids = [row.requester for row in request.requests if row.requester]
        key = port_ids[0] if request.attach else request.server

        def allocate(others: Sequence[DedicatedResources]) -> DedicatedResources:
            if request.attach:
                return offered.fit_ports(key, request.requests, others, _find(others, request.server))
            topology = build_guest_topology(request.vcpus, request.memory_mb, request.extra_specs, request.properties)
            wanted, root = HardwareRequest(topology, request.requests), self._inventory.identity(request.host).uuid
            return offered.fit(key, wanted, others, request.limits, request.devices_from, root)

        try:
            with self._lock:
                chosen = self._allocate(request.host, key, allocate)
                self._reserved.setdefault(request.host, {})[key] = clock.monotonic() + _RESERVATION_S, chosen
        except ClaimRefused as error:
            return PortDevices(refusal=error.details["reason"])
        return PortDevices(dict(zip(port_ids, map(offered.describe, chosen.port_devices), strict=True)))

    def get_free_resources(self, hosts: Sequence[str]) -> dict[str, FreeResources]:
        """Return the free NUMA and PCI resources by host. Omits hosts that have none to dedicate."""
        relevant = [host for host in hosts if self.has_dedicated_hardware(host)]
        if not relevant:
            return {}
        held = need(self._driver, Pinning).held(relevant)
        return {host: _serialize_free(self._get_hardware(host), held.get(host, ())) for host in relevant}

    @contextmanager
    def _hold(self, host: str, key: str, allocate: Allocator) -> Iterator[DedicatedResources]:
        with self._lock:
            held = self._pending.setdefault(host, {})[key] = self._allocate(host, key, allocate)
        try:
            yield held
        finally:
            with self._lock:
                if self._pending[host].get(key) is held:  # else another start of the guest has taken it over
                    del self._pending[host][key]

    def _allocate(self, host: str, key: str, allocate: Allocator) -> DedicatedResources:
        """Choose resources beside those of all guests. Reservations give way if they must, the oldest first."""
        pending = [row for name, row in self._pending.get(host, {}).items() if name != key]
        others = device_fit.merge(self._list_held(host), pending)
        reserved = [
            (name, entry)
            for name, entry in self._reserved.get(host, {}).items()
            if name != key and entry[0] > clock.monotonic()
        ]
        attempt = partial(_allocate_beside, allocate, others)
        for first in range(len(reserved)):
            if (held := attempt([row for _, (_, row) in reserved[first:]])) is not None:
                self._reserved[host] = dict(reserved[first:])
                return held
        held = allocate(others)
        self._reserved.pop(host, None)
        return held

    def _list_held(self, host: str) -> Sequence[DedicatedResources]:
        return need(self._driver, Pinning).held([host]).get(host, ()) if offers(self._driver, Pinning) else ()

    def _fetch_mdev_amounts(self, host: str, server: str, classes: set[str], beside: bool) -> dict[str, int]:
        """Return how many mediated devices a new guest gets on each parent device. Raises ClaimRefused."""
        offered = mdev.list_offered(self._inventory.state(host).mdevs, self.settings.mdev_types)
        if self._placement is None or classes.isdisjoint(name for _, name in offered):
            return {}
        if not beside and _find(self._list_held(host), server) is not None:  # a reboot must work without Placement
            return {}
        if not (amounts := mdev_claims.fetch_amounts(self._placement, self._inventory.identity(host), offered, server)):
            raise ClaimRefused(reason=f"Placement has allocated none of its {min(classes)} to the server")
        return amounts

    def _choose_mdevs(
        self, host: str, amounts: Mapping[str, int], others: Sequence[DedicatedResources]
    ) -> tuple[mdev.MediatedDevice, ...]:
        if not amounts:
            return ()
        held = [device for row in others for device in row.mdevs]
        chosen = mdev_claims.choose(self._inventory.state(host), self.settings.mdev_types, amounts, held)
        if chosen is None:
            raise ClaimRefused(reason="it has too few free mediated devices")
        return chosen

    def _get_hardware(self, host: str) -> OfferedHardware:
        """Return a host's NUMA topology and PCI devices. Identical hosts, the usual case, share a cache entry."""
        state, settings = self._inventory.state(host), self.settings.for_host(host)
        kind = (state.vcpus, state.cells, state.devices, None if settings is self.settings else host)
        offered = self._hardware_cache.get(kind)
        if offered is None:
            offered = self._hardware_cache[kind] = OfferedHardware(
                hardware.build_topology(state, settings),
                hardware.list_assignable_devices(state, settings),
                {device.address: device for device in state.devices},
                settings.report_in_placement,
                settings.packing_host_numa_cells_allocation_strategy,
            )
        if offered.in_placement and (adopted := self._adopted_cards(self._inventory.identity(host).uuid)):
            return replace(offered, adopted_cards=adopted)
        return offered


def _allocate_beside(
    allocate: Allocator, others: Sequence[DedicatedResources], reserved: Sequence[DedicatedResources]
) -> DedicatedResources | None:
    try:
        return allocate([*others, *(replace(row, server="") for row in reserved)])
    except ClaimRefused:
        return None


def _find(held: Sequence[DedicatedResources], server: str) -> DedicatedResources | None:
    return next((row for row in held if row.server == server), None)


def _serialize_free(offered: OfferedHardware, held: Sequence[DedicatedResources]) -> FreeResources:
    available = offered.compute_free(held)
    topology = None if available.topology is None else dump_host(available.topology)
    pools = pci.to_json(offered.name_providers(available.pools)) if offered.devices else None
    holders = {address: row.server for row in held for address in (*row.pci_devices, *row.port_devices)}
    return FreeResources(topology, pools, list_held(offered.devices, holders))


def _build_request(guest: GuestSpec) -> HardwareRequest:
    extra_specs, properties = guest.flavor.get("extra_specs") or {}, guest.image.properties
    topology = build_guest_topology(guest.vcpus, guest.memory_mb, extra_specs, properties)
    of_ports = (ports.with_policy(vif.pci_request, extra_specs, properties) for vif in guest.vifs if vif.pci_request)
    return HardwareRequest(topology, (*of_ports, *guest.pci_requests))
