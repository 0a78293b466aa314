"""Fits a guest's NUMA topology and PCI devices to a host's free hardware, and computes what remains free.

Both the scheduler's filters and the agent's claim use it, so that they reach the same result.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kilonova.core import aliases
from kilonova.core.data_classes import dataclass
from kilonova.core.numa import fit as numa
from kilonova.core.numa.fit import Misfit
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.numa.topology import GuestTopology, HostCell, HostTopology, Limits
from kilonova.core.pci import pools as pci
from kilonova.core.pci.pools import NoDevice, NumaLocality, Pool, Pools
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.request_spec import FlavorSpec

NO_TOPOLOGY = Misfit("it reports no NUMA topology, and the guest has one of {} cells", ())


@dataclass(frozen=True, slots=True)
class HardwareRequest:
    """The dedicated hardware that a guest needs: NUMA cells, PCI devices, and NUMA affinity to its networks.

    physnets: names of physical networks.
    tunneled: whether it also has a port on a tunneled network.
    pack: whether it prefers NUMA cells that are in use.
    """

    topology: GuestTopology | None = None
    requests: tuple[PciRequest, ...] = ()
    physnets: frozenset[str] = frozenset()
    tunneled: bool = False
    pack: bool = False

    def __bool__(self) -> bool:
        return self.topology is not None or bool(self.requests)


NO_HARDWARE = HardwareRequest()


@dataclass(frozen=True, slots=True)
class FreeHardware:
    """The free NUMA cells and PCI devices of a host. topology: None for a host that reports none."""

    topology: HostTopology | None = None
    pools: Pools = ()


@dataclass(frozen=True, slots=True)
class Fitted:
    """The NUMA cells and PCI devices that a host assigns to a guest.

    topology: the guest's NUMA topology with host cells and CPUs filled in.
    devices: for each PCI request, the pools that supply its devices, with counts.
    left: the host's hardware that is still free afterwards.
    """

    topology: GuestTopology | None
    devices: Sequence[Sequence[tuple[Pool, int]]]
    left: FreeHardware


def hardware_request(
    flavor: FlavorSpec, properties: Mapping[str, object], requests: tuple[PciRequest, ...] = ()
) -> HardwareRequest:
    """Build the hardware request from a flavor, image properties and PCI requests.

    Raises TopologyInvalid if the NUMA settings of flavor and image are invalid.
    """
    return HardwareRequest(
        build_guest_topology(flavor.vcpus, flavor.memory_mb, flavor.extra_specs, properties), requests
    )


def fit(
    room: FreeHardware,
    guest: HardwareRequest,
    limits: Limits | None = None,
    *,
    providers: Mapping[str, Sequence[str]] | None = None,
    pack: bool = False,
) -> Fitted | Misfit | NoDevice:
    """Assign NUMA cells and PCI devices to a guest, or return the reason why it does not fit the host.

    room: the host's free hardware.
    limits: CPU and memory allocation ratios.
    providers: maps a PCI request id to the resource providers that must supply its devices.
    pack: prefer NUMA cells that are already in use.
    """
    if guest.topology is None:
        taken = pci.allocate(room.pools, guest.requests, None, providers)
        if isinstance(taken, NoDevice):
            return taken
        return Fitted(None, taken[1], FreeHardware(room.topology, taken[0]))
    host = room.topology
    if host is None:
        return Misfit(NO_TOPOLOGY.reason, (len(guest.topology.cells),))
    pci_failures: list[NoDevice] = []

    def accepts(cells: Sequence[HostCell]) -> bool:
        if not _has_network_affinity(host, cells, guest):
            return False
        taken = pci.allocate(room.pools, guest.requests, near(host, [cell.id for cell in cells]), providers)
        if isinstance(taken, NoDevice):
            pci_failures.append(taken)
        return not isinstance(taken, NoDevice)

    needs_check = bool(guest.requests or guest.physnets or guest.tunneled)
    with_devices = (pool.numa_node for pool in room.pools if pool.numa_node is not None)
    avoid = frozenset() if guest.requests else frozenset(with_devices)
    fitted = numa.fit(host, guest.topology, limits, accepts=accepts if needs_check else None, avoid=avoid, pack=pack)
    if isinstance(fitted, Misfit):
        return pci_failures[0] if pci_failures else fitted
    taken = pci.allocate(room.pools, guest.requests, near(host, [cell.host_cell for cell in fitted.cells]), providers)
    if isinstance(taken, NoDevice):
        return taken
    return Fitted(fitted, taken[1], FreeHardware(numa.add_usage(host, fitted), taken[0]))


def near(host: HostTopology, cells: Sequence[int | None]) -> NumaLocality:
    """Return the NUMA nodes that count as local for a guest's PCI devices: its cells and all on the same sockets."""
    chosen = frozenset(number for number in cells if number is not None)
    sockets = {cell.socket for cell in host.cells if cell.id in chosen} - {None}
    return NumaLocality(chosen, frozenset(cell.id for cell in host.cells if cell.socket in sockets))


def _has_network_affinity(host: HostTopology, chosen: Sequence[HostCell], guest: HardwareRequest) -> bool:
    """Return whether the NICs of the guest's networks are attached to the chosen NUMA cells.

    Networks without a configured cell are ignored.
    """
    for network in guest.physnets:
        has_cell = any(network in cell.physnets for cell in host.cells)
        if has_cell and not any(network in cell.physnets for cell in chosen):
            return False
    tunnel_has_cell = guest.tunneled and any(cell.tunneled for cell in host.cells)
    return not tunnel_has_cell or any(cell.tunneled for cell in chosen)


aliases.install(globals())
