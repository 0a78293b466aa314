"""The hosts as they would be after the moves that are planned so far. Hosts are identified by their index."""

from __future__ import annotations

from collections.abc import Mapping
from operator import sub, truediv
from typing import Final

import msgspec
import numpy as np
from msgspec.structs import replace

from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.host_fit import HardwareRequest
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries.host_states import HostRow
from kilonova.scheduler.host_state import (
    HostActivity,
    HostSnapshot,
    HostState,
    add_servers,
    build_states,
    subtract_hardware,
)
from kilonova.scheduler.planner.placement_view import Claim, Inventory, PlacementView
from kilonova.scheduler.weighing import Floats

LOAD_CLASSES: Final = ("VCPU", "PCPU", "MEMORY_MB")
"""The resource classes of a host's load, which is the largest allocated share of any of them."""

Size = tuple[int, ...]
"""The amounts of `LOAD_CLASSES` that a server needs."""


class Destination(msgspec.Struct, frozen=True):
    """A host that accepts a server. state: the host's state, with the devices that it offers to this server."""

    host: int
    allocation_request: Claim
    state: HostState


@dataclass(slots=True, eq=False)
class PlannedServer:
    """A server in a plan.

    resources: the amounts that it needs, by resource class.
    source: the host that it is on before the plan; None if the plan does not know it.
    live: it would be live-migrated.
    destination: where the plan has moved it; None while it is on its source.
    """

    uuid: str
    spec: RequestSpec
    resources: Mapping[str, int]
    size: Size
    hardware: HardwareRequest
    source: int | None
    live: bool
    destination: Destination | None = None

    @property
    def host(self) -> int | None:
        """The host that has the server after the moves that are planned so far."""
        return self.source if self.destination is None else self.destination.host


class HostModel:
    """The state and the allocations of each host.

    capacity, used: a row for each of `LOAD_CLASSES`, a column for each host. A missing inventory has infinite capacity.
    versions: for each host, a number that each change increases.

    The NUMA cells and PCI devices that a server leaves on its source do not become free, because only the source knows
    which they are.
    """

    def __init__(self, placement: PlacementView, snapshot: HostSnapshot, activity: HostActivity) -> None:
        self._placement = placement
        rows = sorted(snapshot.hosts.values(), key=lambda row: (row.host, row.node))
        self.states = build_states(snapshot, {row.uuid: placement.usages.get(row.uuid, {}) for row in rows}, activity)
        self._initial = tuple(self.states)
        self.index_by_name = {row.host: index for index, row in enumerate(rows)}
        self.index_by_uuid = {row.uuid: index for index, row in enumerate(rows)}
        amounts = np.array([self._get_amounts(row) for row in rows], dtype=np.float64).reshape(-1, 2, len(LOAD_CLASSES))
        self.capacity: Floats = np.where(amounts[:, 0] > 0, amounts[:, 0], np.inf).T.copy()
        self.used: Floats = amounts[:, 1].T.copy()
        self._capacity: list[list[float]] = self.capacity.T.tolist()  # by host; numpy is slow for single hosts
        self._used: list[list[float]] = self.used.T.tolist()
        self.loads: Floats = (self.used / self.capacity).max(axis=0)
        self.versions = np.zeros(len(rows), dtype=np.int64)
        self._with_hardware: dict[int, list[PlannedServer]] = {}  # by the host that the plan has moved them to

    def _get_amounts(self, row: HostRow) -> tuple[list[float], list[float]]:
        """Return a host's capacity and usage. One that Placement has not listed has nothing free."""
        usage = self._placement.usages.get(row.uuid)
        if usage is None:
            full = [row.vcpus * row.cpu_allocation_ratio, 0, row.memory_mb * row.ram_allocation_ratio]
            return full, full
        found = [usage.get(name) for name in LOAD_CLASSES]
        return [one.capacity if one else 0 for one in found], [one.used if one else 0 for one in found]

    def get_shares_with(self, size: Size) -> Floats:
        """Return the allocated shares that each host would have with one more server of this size."""
        shares: Floats = (self.used + np.array(size)[:, None]) / self.capacity
        return shares

    def get_load_without(self, host: int, size: Size) -> float:
        """Return the load that a host would have without one server of this size."""
        return float(max(map(truediv, map(sub, self._used[host], size), self._capacity[host])))

    def fits(self, claim: Claim) -> bool:
        """Return whether all amounts of an allocation request are free."""
        free = self._placement.free
        for inventory, amount in claim.amounts:  # noqa: SIM110 (a generator would take twice as long)
            if free.get(inventory, 0) < amount:
                return False
        return True

    def move(self, server: PlannedServer, destination: Destination | None) -> None:
        """Move a server to a destination, or with None back to its source."""
        self._count(server, -1)
        server.destination = destination
        self._count(server, 1)

    def _count(self, server: PlannedServer, sign: int) -> None:
        """Add a server to its current host, or with the sign -1 remove it."""
        host, free = server.host, self._placement.free
        if host is None:
            return
        for inventory, amount in self._list_amounts(server, self.states[host].uuid):
            if inventory in free:
                free[inventory] -= sign * amount
        used = self._used[host] = [old + sign * new for old, new in zip(self._used[host], server.size, strict=True)]
        self.used[:, host], self.loads[host] = used, max(map(truediv, used, self._capacity[host]))
        self.versions[host] += 1
        state = self.states[host]  # its I/O operations stay the same, because a move is a temporary load
        self.states[host] = replace(add_servers(state, server.spec.flavor, sign), num_io_ops=state.num_io_ops)
        if server.hardware and server.destination is not None:
            guests = self._with_hardware.setdefault(host, [])
            (guests.append if sign > 0 else guests.remove)(server)
            self._assign_hardware(host, guests)

    def _list_amounts(self, server: PlannedServer, root: str) -> list[tuple[Inventory, int]]:
        """Return the amounts that a server takes from its current host, whose root provider is `root`."""
        if server.destination is None:
            return [((root, name), amount) for name, amount in server.resources.items()]
        amounts = list(server.destination.allocation_request.amounts)
        if server.source is None:
            return amounts
        # A source without an inventory of its own uses a sharing provider too, where the move frees what it takes.
        roots, of_source = self._placement.roots, self._placement.usages.get(self.states[server.source].uuid, {})
        return [(key, amount) for key, amount in amounts if roots[key[0]] == root or key[1] in of_source]

    def _assign_hardware(self, host: int, guests: list[PlannedServer]) -> None:
        state = self._initial[host]
        for guest in guests:
            offers = guest.destination.state.offers if guest.destination is not None else ()
            state = subtract_hardware(replace(state, offers=offers), guest.hardware)
        self.states[host] = replace(self.states[host], left=state.left)
