"""NUMATopologyFilter: the guest's NUMA cells, pinned CPUs, memory pages and PCI devices fit into the host's NUMA cells.

A guest without a NUMA topology passes on every host. A guest with one fails on hosts that report no topology.

Fitting is slow, so results are cached across requests. The cache key includes the JSON that the host reports, so hosts
with the same hardware and usage share a result.
"""

from __future__ import annotations

from functools import lru_cache

from kilonova.core.data_classes import dataclass
from kilonova.core.numa.fit import Misfit
from kilonova.core.numa.topology import GuestTopology, Limits
from kilonova.core.pci.pools import NoDevice
from kilonova.core.scheduling.host_fit import Fitted, HardwareRequest, fit
from kilonova.scheduler.host_state import HostState, fit_guest, read_room
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.topology import requested_hardware
from kilonova.scheduler.verdict import PASS, Verdict, fail

_CACHE_SIZE = 16384


@dataclass(frozen=True, slots=True, eq=False)
class _CacheKey:
    """The requested hardware and packing strategy, as part of the key under which NUMA fitting results are cached.

    Compared by identity, because hashing the fields for each host is slow.
    """

    wanted: HardwareRequest
    pack: bool


def _prepare(request: Request) -> Check | None:
    hardware, pack = requested_hardware(request.spec), request.settings.packing_host_numa_cells_allocation_strategy
    if hardware.topology is None:
        return None
    key = _CacheKey(hardware, pack) if hardware.requests else _get_shared_key(hardware.topology, pack)

    def check(state: HostState) -> Verdict:
        if state.left is not None or state.offers:
            return _to_verdict(fit_guest(state, hardware, pack=pack)[0])
        row = state.row
        return _fit_reported(key, row.numa_topology, row.pci_stats, row.cpu_allocation_ratio, row.ram_allocation_ratio)

    return check


@lru_cache(maxsize=64)
def _get_shared_key(topology: GuestTopology, pack: bool) -> _CacheKey:
    """Return the cache key shared by all requests with this topology and no PCI devices."""
    return _CacheKey(HardwareRequest(topology), pack)


@lru_cache(maxsize=_CACHE_SIZE)
def _fit_reported(
    key: _CacheKey, topology: str | None, pools: str | None, cpu_ratio: float, ram_ratio: float
) -> Verdict:
    """Return the filter's result for a host, based on the free NUMA cells and PCI devices that it last reported."""
    return _to_verdict(fit(read_room(topology, pools), key.wanted, Limits(cpu_ratio, ram_ratio), pack=key.pack))


def _to_verdict(result: Fitted | Misfit | NoDevice) -> Verdict:
    return PASS if isinstance(result, Fitted) else fail(result.reason, *result.numbers)


FILTER = Filter("NUMATopologyFilter", _prepare, once=False)
