"""Chooses host CPUs for the pinned CPUs of one guest cell, by CPU thread policy.

- `prefer`, or no policy: uses as many threads of each core as possible.
- `require`: the same, but only with cores that have at least two free threads.
- `isolate`: a core for each CPU. `fit` allows it only on hosts whose cores have a single thread.

Partly used cores are taken before free ones, and lower CPU numbers first, so that whole cores stay free for guests that
need them.
"""

from __future__ import annotations

from kilonova.core.data_classes import dataclass
from kilonova.core.numa.cpus import list_cpus, to_mask
from kilonova.core.numa.topology import HostCell, ThreadPolicy


@dataclass(frozen=True, slots=True)
class CpuPinning:
    """The host CPUs chosen for a guest cell's pinned CPUs.

    cpus: in the order of the guest's CPUs.
    emulator: mask of the CPUs for emulator threads.
    shared_cores: groups of `cpus` that are threads of one core.
    """

    cpus: tuple[int, ...]
    emulator: int
    shared_cores: tuple[tuple[int, ...], ...]


@dataclass(frozen=True, slots=True)
class CpuShortage:
    """The result of a failed CPU pinning: how many host CPUs were requested, and how many are free.

    cores: True if only free threads that share a core were counted, as the thread policy `require` demands.
    """

    wanted: int
    available: int
    cores: bool = False


def pin(cell: HostCell, count: int, emulator: int, policy: ThreadPolicy | None) -> CpuPinning | CpuShortage:
    """Choose host CPUs for `count` guest CPUs by the thread policy, plus `emulator` CPUs for emulator threads."""
    free = cell.free_pcpus
    if free.bit_count() < count + emulator:
        return CpuShortage(count + emulator, free.bit_count())
    cores = _list_cores(cell)
    threads_per_core = max(core.bit_count() for core in cores)
    available = 0
    for threads in range(threads_per_core if count > 1 or policy == "require" else 1, 1, -1):
        usable = [core & free for core in cores if (core & free).bit_count() >= threads]
        available = max(available, threads * len(usable))
        if threads * len(usable) >= count:
            chosen = sorted(usable, key=_core_sort_key)[: -(-count // threads)]
            return _pick_cpus([list_cpus(core)[:threads] for core in chosen], count, emulator, free)
    if policy == "require":
        return CpuShortage(count, available, cores=True)
    single = sorted((core & free for core in cores if core & free), key=_core_sort_key)
    return _pick_cpus([list_cpus(core) for core in single], count, emulator, free)


def _list_cores(cell: HostCell) -> list[int]:
    """Return the masks of the cell's cores. CPUs that are in no `siblings` are cores with a single thread."""
    in_siblings = 0
    for core in cell.siblings:
        in_siblings |= core
    return [*cell.siblings, *(1 << number for number in list_cpus(cell.pcpuset & ~in_siblings))]


def _core_sort_key(core: int) -> tuple[int, int]:
    return core.bit_count(), core & -core


def _pick_cpus(cores: list[list[int]], count: int, emulator: int, free: int) -> CpuPinning:
    """Choose `count` host CPUs for a guest from `cores`, in order, and `emulator` CPUs for emulator threads.

    The emulator CPUs come from the unused threads of these cores, or else from the mask `free`.
    """
    order = [number for core in cores for number in core]
    chosen = order[:count]
    rest = [*order[count:], *list_cpus(free & ~to_mask(order))] if emulator else []
    by_core = [tuple(number for number in core if number in chosen) for core in cores]
    return CpuPinning(tuple(chosen), to_mask(rest[:emulator]), tuple(row for row in by_core if len(row) > 1))
