"""Pure functions that choose a guest's NUMA cells and the addresses of its PCI devices, for `claims`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field, replace

import msgspec

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.numa.fit import add_all_usage
from kilonova.core.numa.serialization import dump_guest, load_guest
from kilonova.core.numa.topology import HostTopology, Limits
from kilonova.core.pci import pools as pci
from kilonova.core.pci import ports
from kilonova.core.pci.devices import AssignableDevice, PciDevice
from kilonova.core.pci.placement import to_addresses
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling import host_fit
from kilonova.core.scheduling.host_fit import Fitted, FreeHardware, HardwareRequest
from kilonova.virt.host import DedicatedResources

Picks = Sequence[Sequence[tuple[pci.Pool, int]]]


class ClaimRefused(KilonovaError):
    """The host no longer has room for the guest's NUMA cells or devices; another host may."""

    code, message = "claim_refused", "The chosen host has no place for the server: {reason}."


@dataclass(frozen=True, slots=True)
class OfferedHardware:
    """The NUMA topology and PCI devices that a host offers when it has no guests.

    all_devices: by address, including those that guests may not get.
    in_placement, pack: `[pci] report_in_placement` and `[compute] packing_host_numa_cells_allocation_strategy`.
    conditions: by port id, further tags that the port's function must have.
    adopted_cards: the UUIDs that Nova has chosen for the providers of cards, by address.
    """

    topology: HostTopology | None
    devices: tuple[AssignableDevice, ...]
    all_devices: Mapping[str, PciDevice]
    in_placement: bool
    pack: bool
    conditions: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    adopted_cards: Mapping[str, str] = field(default_factory=dict)

    def name_providers(self, pools: pci.Pools) -> pci.Pools:
        """Return pools with the UUIDs of their adopted providers."""
        return tuple(
            msgspec.structs.replace(pool, provider_uuid=self.adopted_cards.get(pool.provider or "")) for pool in pools
        )

    def select(self, slots: Mapping[str, str]) -> OfferedHardware:
        """Return the hardware with these ports restricted to the functions at these addresses."""
        return self._restrict("address", slots, {address: address for address in slots.values()})

    def select_cards(self, cards: Mapping[str, str]) -> OfferedHardware:
        """Return the hardware with these ports restricted to the physical functions with these interface names."""
        names = {
            address: card.devname
            for address, device in self.all_devices.items()
            if (card := self.all_devices.get(device.parent or address)) and card.devname
        }
        return self._restrict("parent_ifname", cards, names)

    def _restrict(self, tag: str, by_port: Mapping[str, str], by_address: Mapping[str, str]) -> OfferedHardware:
        if not by_port:
            return self
        devices = tuple(
            replace(row, tags={**row.tags, tag: by_address.get(row.device.address, "-")}) for row in self.devices
        )
        return replace(self, devices=devices, conditions={port: {tag: value} for port, value in by_port.items()})

    def compute_free(self, held: Sequence[DedicatedResources]) -> FreeHardware:
        """Return what is free beside the held resources."""
        topology = self.topology
        if topology is not None:
            topology = add_all_usage(topology, (load_guest(row.numa_topology) for row in held if row.numa_topology))
        return FreeHardware(topology, pci.build_pools(self.devices, _list_used(held), providers=self.in_placement))

    def fit(
        self,
        server: str,
        request: HardwareRequest,
        others: Sequence[DedicatedResources],
        limits: Mapping[str, float],
        providers: Mapping[str, Sequence[str]],
        root: str,
    ) -> DedicatedResources:
        """Choose the resources of a new guest. root: the UUID of the host's provider. Raises ClaimRefused."""
        available, request = self.compute_free(others), replace(request, requests=self._narrow(request.requests))
        cards = to_addresses(root, providers, self.name_providers(available.pools)) if providers else None
        fitted = host_fit.fit(available, request, Limits(**limits) if limits else None, providers=cards, pack=self.pack)
        if not isinstance(fitted, Fitted):
            raise ClaimRefused(reason=str(fitted))
        topology = "" if fitted.topology is None else dump_guest(fitted.topology)
        return DedicatedResources(server, topology, *self._choose_addresses(request.requests, fitted.devices, others))

    def fit_ports(
        self,
        name: str,
        requests: Sequence[PciRequest],
        others: Sequence[DedicatedResources],
        guest: DedicatedResources | None = None,
    ) -> DedicatedResources:
        """Choose functions for further ports of an existing guest, near its NUMA cells. Raises ClaimRefused."""
        near = None
        if guest is not None and guest.numa_topology and self.topology is not None:
            near = host_fit.near(self.topology, [cell.host_cell for cell in load_guest(guest.numa_topology).cells])
        taken = pci.allocate(self.compute_free(others).pools, self._narrow(requests), near)
        if isinstance(taken, pci.NoDevice):
            raise ClaimRefused(reason=str(taken))
        return DedicatedResources(name, "", *self._choose_addresses(requests, taken[1], others))

    def describe(self, address: str) -> ports.Profile:
        """Return the binding profile entries of the function at an address."""
        offered = next(row for row in self.devices if row.device.address == address)
        parent = self.all_devices.get(offered.device.parent or "")
        return ports.describe_device(offered, parent.mac if parent else None)

    def _narrow(self, requests: Sequence[PciRequest]) -> tuple[PciRequest, ...]:
        return tuple(
            msgspec.structs.replace(
                row, specs=tuple({**spec, **self.conditions.get(row.requester or "", {})} for spec in row.specs)
            )
            for row in requests
        )

    def _choose_addresses(
        self, requests: Sequence[PciRequest], picks: Picks, others: Sequence[DedicatedResources]
    ) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Choose free devices from the selected pools, lowest first. Return those for aliases, and those for ports."""
        families = pci.find_families(self.devices)
        of_aliases: list[str] = []
        of_ports: list[str] = []
        for request, picked in zip(requests, picks, strict=True):
            for kind, count in picked:
                free = pci.list_free(self.devices, [*_list_used(others), *of_aliases, *of_ports])
                matching = [row for row in free if pci.get_pool_key(row, families, providers=self.in_placement) == kind]
                (of_ports if request.requester else of_aliases).extend(row.device.address for row in matching[:count])
        return tuple(of_aliases), tuple(of_ports)


def keep(
    existing: DedicatedResources, slots: Mapping[str, str], held: Sequence[DedicatedResources]
) -> DedicatedResources:
    """Return a guest's resources with the functions of its present ports. Raises ClaimRefused if another has one."""
    taken = _list_used([row for row in held if row.server not in (existing.server, *slots)])
    for port, address in slots.items():
        if address in taken and address not in existing.port_devices:
            raise ClaimRefused(reason=f"another guest has the function of port {port}")
    return replace(existing, port_devices=tuple(dict.fromkeys((*existing.port_devices, *slots.values()))))


def merge(held: Sequence[DedicatedResources], pending: Sequence[DedicatedResources]) -> list[DedicatedResources]:
    """Return the resources of existing guests and of pending claims, with no guest's NUMA cells counted twice."""
    recorded = {(row.server, row.numa_topology) for row in held}
    unrecorded = (
        replace(row, numa_topology="") if (row.server, row.numa_topology) in recorded else row for row in pending
    )
    return [*held, *unrecorded]


def _list_used(held: Sequence[DedicatedResources]) -> list[str]:
    return [address for row in held for address in (*row.pci_devices, *row.port_devices)]
