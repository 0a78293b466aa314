"""Fits a guest's NUMA topology and PCI devices to the free hardware of a host, and computes the rest.

Both the scheduler's filters and the agent's claim use it, so that they decide alike.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from kilonova.core import aliases
from kilonova.core.numa import fit as numa
from kilonova.core.numa.fit import Misfit
from kilonova.core.numa.guest_topology import guest_topology
from kilonova.core.numa.topology import GuestTopology, HostCell, HostTopology, Limits
from kilonova.core.pci import pools as pci
from kilonova.core.pci.pools import NoDevice, NumaLocality, Pool, Pools
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.request_spec import FlavorSpec

NO_TOPOLOGY = Misfit("it reports no NUMA topology, and the guest has one of {} cells", ())


@dataclass(frozen=True, slots=True)
class HardwareRequest:
    """Hardware that a guest requests for itself: NUMA cells, PCI devices, and networks whose cards are near its cells.

    physnets: names of physical networks. tunneled: whether it also has a port on a tunneled network.
    """

    topology: GuestTopology | None = None
    requests: tuple[PciRequest, ...] = ()
    physnets: frozenset[str] = frozenset()
    tunneled: bool = False

    def __bool__(self) -> bool:
        return self.topology is not None or bool(self.requests)


NO_HARDWARE = HardwareRequest()


@dataclass(frozen=True, slots=True)
class Room:
    """The free NUMA cells and PCI devices of a host. topology: None for a host that reports none."""

    topology: HostTopology | None = None
    pools: Pools = ()


@dataclass(frozen=True, slots=True)
class Fitted:
    """The hardware assigned to a guest.

    topology: with host cells and CPUs filled in. devices: for each PCI request the pools and numbers of its devices.
    left: the host's free hardware afterwards.
    """

    topology: GuestTopology | None
    devices: Sequence[Sequence[tuple[Pool, int]]]
    left: Room


def hardware_request(
    flavor: FlavorSpec, properties: Mapping[str, object], requests: tuple[PciRequest, ...] = ()
) -> HardwareRequest:
    """Return the hardware request of a flavor and image, with these PCI requests. TopologyInvalid."""
    return HardwareRequest(guest_topology(flavor.vcpus, flavor.memory_mb, flavor.extra_specs, properties), requests)


def fit(
    room: Room,
    guest: HardwareRequest,
    limits: Limits | None = None,
    *,
    providers: Mapping[str, Sequence[str]] | None = None,
    pack: bool = False,
) -> Fitted | Misfit | NoDevice:
    """Assign hardware to the guest, or return the reason why it does not fit.

    limits: allocation ratios (see `numa.fit`). providers: PCI request id to the resource providers from which its
    devices must come. pack: prefer NUMA cells that are in use.
    """
    if guest.topology is None:
        taken = pci.take(room.pools, guest.requests, None, providers)
        if isinstance(taken, NoDevice):
            return taken
        return Fitted(None, taken[1], Room(room.topology, taken[0]))
    host = room.topology
    if host is None:
        return Misfit(NO_TOPOLOGY.reason, (len(guest.topology.cells),))
    refusals: list[NoDevice] = []

    def accepts(cells: Sequence[HostCell]) -> bool:
        if not _near_networks(host, cells, guest):
            return False
        taken = pci.take(room.pools, guest.requests, near(host, [cell.id for cell in cells]), providers)
        if isinstance(taken, NoDevice):
            refusals.append(taken)
        return not isinstance(taken, NoDevice)

    needs_check = bool(guest.requests or guest.physnets or guest.tunneled)
    with_devices = (pool.numa_node for pool in room.pools if pool.numa_node is not None)
    avoid = frozenset() if guest.requests else frozenset(with_devices)
    found = numa.fit(host, guest.topology, limits, accepts=accepts if needs_check else None, avoid=avoid, pack=pack)
    if isinstance(found, Misfit):
        return refusals[0] if refusals else found
    taken = pci.take(room.pools, guest.requests, near(host, [cell.host_cell for cell in found.cells]), providers)
    if isinstance(taken, NoDevice):
        return taken
    return Fitted(found, taken[1], Room(numa.take(host, found), taken[0]))


def near(host: HostTopology, cells: Sequence[int | None]) -> NumaLocality:
    """The locality of devices for a guest in these cells: the cells, and all that share a socket with one of them."""
    chosen = frozenset(number for number in cells if number is not None)
    sockets = {cell.socket for cell in host.cells if cell.id in chosen} - {None}
    return NumaLocality(chosen, frozenset(cell.id for cell in host.cells if cell.socket in sockets))


def _near_networks(host: HostTopology, chosen: Sequence[HostCell], guest: HardwareRequest) -> bool:
    """Return whether the cards of the guest's networks are at the chosen cells.

    Networks without a known cell are ignored.
    """
    for network in guest.physnets:
        has_cell = any(network in cell.physnets for cell in host.cells)
        if has_cell and not any(network in cell.physnets for cell in chosen):
            return False
    tunnel_has_cell = guest.tunneled and any(cell.tunneled for cell in host.cells)
    return not tunnel_has_cell or any(cell.tunneled for cell in chosen)


aliases.install(globals())
