"""Host states for filters and weighers: each compute node's row combined with newer usage from Placement.

`HostSnapshot` holds the rows of all hosts; `host_cache` loads them. This module must not access databases.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from functools import cached_property

import msgspec
from msgspec.structs import replace

from kilonova.clients.placement import ProviderUsage
from kilonova.core import aliases
from kilonova.core.numa.fit import Misfit
from kilonova.core.numa.serialization import load_host
from kilonova.core.numa.topology import Limits
from kilonova.core.pci.placement import to_addresses
from kilonova.core.pci.pools import NoDevice
from kilonova.core.pci.pools import from_json as read_pools
from kilonova.core.scheduling.host_fit import NO_HARDWARE, Fitted, FreeHardware, HardwareRequest, fit
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.db.queries.host_states import AggregateRow, HostRow


class HostState(msgspec.Struct, frozen=True, gc=False):
    """The state of one hypervisor during one request. Memory and disk in MiB; free values may be negative.

    num_io_ops: the number of servers that are building, resizing or being snapshotted.

    left: the NUMA cells and PCI devices still free after recent claims; None if no claim has taken any.

    offers: for each allocation candidate of the host, the device providers by PCI request id; empty unless devices are
    tracked in Placement.
    """

    row: HostRow
    aggregates: tuple[AggregateRow, ...]
    alive: bool
    free_ram_mb: int
    free_disk_mb: int
    vcpus_total: int
    vcpus_used: int
    num_instances: int
    num_io_ops: int
    failed_builds: int
    left: FreeHardware | None = None
    offers: tuple[Mapping[str, list[str]], ...] = ()

    @property
    def uuid(self) -> str:
        """The uuid of the compute node, which is also the uuid of its root resource provider."""
        return self.row.uuid

    @property
    def host(self) -> str:
        """The name of the compute service's host."""
        return self.row.host

    @property
    def node(self) -> str:
        """The hypervisor's name."""
        return self.row.node

    @property
    def cell_uuid(self) -> str:
        """The uuid of the host's cell."""
        return self.row.cell_uuid

    @property
    def limits(self) -> Limits:
        """The CPU and RAM allocation ratios up to which the host's NUMA cells may be overcommitted."""
        return Limits(self.row.cpu_allocation_ratio, self.row.ram_allocation_ratio)

    @property
    def room(self) -> FreeHardware:
        """The host's free NUMA cells and PCI devices; parsed from its compute node record on first use."""
        if self.left is not None:
            return self.left
        return read_room(self.row.numa_topology, self.row.pci_stats)

    def metadata(self, key: str) -> set[str]:
        """Return the distinct values that the host's aggregates have under a metadata key."""
        return {row.metadata[key] for row in self.aggregates if key in row.metadata}

    def merged_metadata(self, key: str) -> set[str]:
        """Return the values of an aggregate metadata key for this host, each split on commas and stripped."""
        return {part.strip() for value in self.metadata(key) for part in value.split(",")}


_NO_FREE_HARDWARE = FreeHardware()


def read_room(topology: str | None, pools: str | None) -> FreeHardware:
    """Parse a compute node's `numa_topology` and `pci_stats` columns into its free NUMA cells and PCI devices."""
    if topology is None and pools is None:
        return _NO_FREE_HARDWARE
    return FreeHardware(None if topology is None else load_host(topology), () if pools is None else read_pools(pools))


class UnreportedClaims(msgspec.Struct, frozen=True):
    """The total resources claimed on a host since its compute node row was last written.

    at: time of the last claim.
    guests: NUMA topologies and PCI requests of the claimed servers that have any.
    """

    at: datetime
    servers: int = 0
    memory_mb: int = 0
    disk_mb: int = 0
    vcpus: int = 0
    guests: tuple[HardwareRequest, ...] = ()

    def plus(self, flavor: FlavorSpec, at: datetime, guest: HardwareRequest = NO_HARDWARE) -> UnreportedClaims:
        """Return the totals with one more server of this flavor added."""
        return UnreportedClaims(
            at,
            self.servers + 1,
            self.memory_mb + flavor.memory_mb,
            self.disk_mb + _compute_disk_mb(flavor),
            self.vcpus + flavor.vcpus,
            (*self.guests, guest) if guest else self.guests,
        )


class HostActivity(msgspec.Struct, frozen=True):
    """Host data that is newer than the cached compute node records: recent claims and service liveness.

    unreported: resource claims that the compute node has not yet reported as used, by provider.
    is_fresh: a function that tells from a service's last heartbeat time whether the service is up.
    """

    unreported: Mapping[str, UnreportedClaims]
    is_fresh: Callable[[datetime | None], bool]


class Aggregates:
    """All host aggregates, oldest first, indexed by host.

    by_host: the aggregates of each host; hosts in the same aggregates share one tuple, which filters use as a cache
        key.
    keys: every metadata key in use.
    """

    def __init__(self, rows: Iterable[AggregateRow] = ()) -> None:
        self.rows = tuple(rows)
        indices: dict[str, list[int]] = {}
        for index, row in enumerate(self.rows):
            for host in row.hosts:
                indices.setdefault(host, []).append(index)
        shared: dict[tuple[int, ...], tuple[AggregateRow, ...]] = {}
        self.by_host: Mapping[str, tuple[AggregateRow, ...]] = {
            host: shared.setdefault(tuple(host_indices), tuple([self.rows[index] for index in host_indices]))
            for host, host_indices in indices.items()
        }
        self.keys = frozenset(key for row in self.rows for key in row.metadata)


class HostSnapshot:
    """All hosts and aggregates at one moment; immutable.

    hosts: each host's database row, by provider uuid.
    seen: the time of each compute agent's last heartbeat.
    lacks_cell: the hosts of a cell are missing, because its database could not be read.
    """

    def __init__(
        self,
        hosts: Mapping[str, HostRow],
        seen: Mapping[str, datetime],
        aggregates: Aggregates,
        lacks_cell: bool = False,
    ) -> None:
        self.lacks_cell = lacks_cell
        self.hosts = hosts
        self.seen = seen
        self.aggregates = aggregates

    @cached_property
    def _by_name(self) -> dict[str, list[HostRow]]:
        by_name: dict[str, list[HostRow]] = {}
        for row in self.hosts.values():
            by_name.setdefault(row.host.lower(), []).append(row)
        return by_name

    @cached_property
    def _by_node(self) -> dict[str, list[HostRow]]:
        by_node: dict[str, list[HostRow]] = {}
        for row in self.hosts.values():
            by_node.setdefault(row.node, []).append(row)
        return by_node

    def heard_from(self, row: HostRow) -> datetime | None:
        """Return the time of the last heartbeat of a host's compute service, or of the agent that serves the host."""
        return self.seen.get(row.agent, row.last_seen_up) if row.agent is not None else row.last_seen_up

    def nodes(self, host: str | None, node: str | None, cell: str | None = None) -> list[HostRow]:
        """Return the compute nodes that match the given host name (case-insensitive), node name and cell."""
        if host:
            matches = [row for row in self._by_name.get(host.lower(), ()) if not node or row.node == node]
        else:
            matches = list(self._by_node.get(node or "", ()))
        return [row for row in matches if not cell or row.cell_uuid == cell]


def build_states(
    snapshot: HostSnapshot, usages: Mapping[str, Mapping[str, ProviderUsage]], activity: HostActivity
) -> list[HostState]:
    """Build a host state for each provider in `usages` that is a known compute node, in the same order.

    usages: by provider uuid and resource class.
    """
    states = []
    rows, by_host, unreported = snapshot.hosts, snapshot.aggregates.by_host, activity.unreported
    is_alive = liveness(snapshot, activity)
    for uuid, usage in usages.items():
        row = rows.get(uuid)
        if row is None:
            continue
        state = _build_state(row, usage, by_host.get(row.host, ()), is_alive(row))
        if uuid in unreported:
            state = _subtract_claims(state, usage, unreported[uuid])
        states.append(state)
    return states


def liveness(snapshot: HostSnapshot, activity: HostActivity) -> Callable[[HostRow], bool]:
    """Return a function that checks whether a host's compute service is up, cached per heartbeat time."""
    heard_from, is_fresh = snapshot.heard_from, activity.is_fresh
    fresh: dict[datetime | None, bool] = {}

    def is_alive(row: HostRow) -> bool:
        last = heard_from(row)
        alive = fresh.get(last)
        if alive is None:
            alive = fresh[last] = is_fresh(last)
        return alive and not row.forced_down

    return is_alive


def _build_state(
    row: HostRow, usage: Mapping[str, ProviderUsage], aggregates: tuple[AggregateRow, ...], alive: bool
) -> HostState:
    """Build a host state from the compute node's database row and Placement's usage.

    This runs for thousands of hosts, so it avoids function calls for speed.
    """
    stats = row.stats
    servers, io_ops, failed = row.running_vms, row.current_workload, row.failed_builds
    if stats:
        servers, io_ops = (
            _parse_count(stats.get("num_instances"), servers),
            _parse_count(stats.get("io_workload"), io_ops),
        )
        failed = max(failed, _parse_count(stats.get("failed_builds"), 0))
    memory, disk, cpus, pinned = usage.get("MEMORY_MB"), usage.get("DISK_GB"), usage.get("VCPU"), usage.get("PCPU")
    free_ram = row.free_ram_mb if memory is None else _compute_free(memory, row.ram_allocation_ratio)
    least = row.disk_available_least
    if disk is not None:
        free_disk = _compute_free(disk, row.disk_allocation_ratio) * 1024
        if least is not None and least * 1024 < free_disk:
            free_disk = least * 1024
    else:
        free_disk = (row.free_disk_gb if least is None or least > row.free_disk_gb else least) * 1024
    if cpus is None and pinned is None:
        used = row.vcpus_used
    else:
        used = (0 if cpus is None else cpus.used) + (0 if pinned is None else pinned.used)
    return HostState(
        row, aggregates, alive, free_ram, free_disk, row.vcpus, used, servers, io_ops, failed if failed > 0 else 0
    )


def _subtract_claims(state: HostState, usage: Mapping[str, ProviderUsage], unreported: UnreportedClaims) -> HostState:
    """Subtract from a host state the resource claims that the compute node has not yet reported as used.

    Fields derived from Placement's usage are left unchanged, because that usage already includes the claims.
    """
    if unreported.at < state.row.changed_at:
        return state
    cpus_from_placement = "VCPU" in usage or "PCPU" in usage
    state = replace(
        state,
        free_ram_mb=state.free_ram_mb - (0 if "MEMORY_MB" in usage else unreported.memory_mb),
        free_disk_mb=state.free_disk_mb - (0 if "DISK_GB" in usage else unreported.disk_mb),
        vcpus_used=state.vcpus_used + (0 if cpus_from_placement else unreported.vcpus),
        num_instances=state.num_instances + unreported.servers,
        num_io_ops=state.num_io_ops + unreported.servers,
    )
    for guest in unreported.guests:
        state = subtract_hardware(state, guest)
    return state


def _parse_count(stat: object, default: int) -> int:
    """Return a number from the driver's free-form `stats`; `default` when it is not a whole number."""
    return int(stat) if isinstance(stat, int) or (isinstance(stat, str) and stat.isdecimal()) else default


def _compute_free(usage: ProviderUsage, ratio: float) -> int:
    """Return the free physical capacity: the capacity without the allocation ratio, minus the usage."""
    if ratio == 1.0 or ratio <= 0:
        return usage.capacity - usage.used
    return int(usage.capacity / ratio) - usage.used


def consume(state: HostState, flavor: FlavorSpec, guest: HardwareRequest = NO_HARDWARE) -> HostState:
    """Return the host state after one server of this flavor is placed on the host.

    guest: the server's NUMA topology and PCI requests. The flavor's root disk is subtracted even when the server boots
    from a volume.
    """
    return add_servers(subtract_hardware(state, guest), flavor, 1)


def subtract_hardware(state: HostState, guest: HardwareRequest) -> HostState:
    """Return the state minus the NUMA cells and PCI devices that the guest takes; unchanged if it does not fit."""
    if not guest:
        return state
    result, _ = fit_guest(state, guest)
    return replace(state, left=result.left) if isinstance(result, Fitted) else state


def fit_guest(
    state: HostState, guest: HardwareRequest, *, pack: bool = False
) -> tuple[Fitted | Misfit | NoDevice, int]:
    """Fit the guest's NUMA topology and PCI devices to the host.

    Returns a pair: the assignment or the reason for the failure, and the index of the chosen allocation candidate. If
    PCI devices are tracked in Placement, the host's first candidate whose devices fit is chosen.
    """
    room, pack = state.room, pack or guest.pack
    if not state.offers:
        return fit(room, guest, state.limits, pack=pack), 0
    for number, offer in enumerate(state.offers):
        addresses = to_addresses(state.uuid, offer, room.pools)
        result = fit(room, guest, state.limits, providers=addresses, pack=pack)
        if isinstance(result, Fitted):
            return result, number
    return result, 0


def add_servers(state: HostState, flavor: FlavorSpec, servers: int) -> HostState:
    """Return the state with this many more servers of the flavor; a negative number removes them."""
    return replace(
        state,
        free_ram_mb=state.free_ram_mb - servers * flavor.memory_mb,
        free_disk_mb=state.free_disk_mb - servers * _compute_disk_mb(flavor),
        vcpus_used=state.vcpus_used + servers * flavor.vcpus,
        num_instances=state.num_instances + servers,
        num_io_ops=state.num_io_ops + servers,
    )


def host_names(states: Iterable[HostState], limit: int = 20) -> str:
    """Format hosts as `[(host, node), …]` for a log line, truncated after `limit` hosts."""
    listed = list(states)
    shown = ", ".join(f"({state.host}, {state.node})" for state in listed[:limit])
    return f"[{shown}{f', … {len(listed) - limit} more' if len(listed) > limit else ''}]"


def _compute_disk_mb(flavor: FlavorSpec) -> int:
    return (flavor.root_gb + flavor.ephemeral_gb) * 1024


aliases.install(globals())
