"""Chooses host CPUs for the pinned CPUs of one guest cell, by CPU thread policy.

- `prefer`, or no policy: uses as many threads of each core as possible.
- `require`: the same, but only with cores that have at least two free threads.
- `isolate`: a core for each CPU. `fit` allows it only on hosts whose cores have a single thread.

Partly used cores are taken before free ones, and lower CPU numbers first, so that whole cores stay free for guests that
need them.
"""

from __future__ import annotations

from dataclasses import dataclass

from kilonova.core.numa.cpus import members, of
from kilonova.core.numa.topology import HostCell, ThreadPolicy


@dataclass(frozen=True, slots=True)
class Pinned:
    """The host CPUs chosen for a guest cell's pinned CPUs.

    cpus: in the order of the guest's CPUs. emulator: mask of the CPUs for emulator threads. shared_cores: groups of
    `cpus` that are threads of one core.
    """

    cpus: tuple[int, ...]
    emulator: int
    shared_cores: tuple[tuple[int, ...], ...]


@dataclass(frozen=True, slots=True)
class TooFewCpus:
    """A failed pinning: the requested and available numbers of free CPUs.

    cores: the numbers count free threads that share cores, as the thread policy `require` needs.
    """

    wanted: int
    available: int
    cores: bool = False


def pin(cell: HostCell, count: int, emulator: int, policy: ThreadPolicy | None) -> Pinned | TooFewCpus:
    """Choose host CPUs for `count` guest CPUs by the thread policy, plus `emulator` CPUs for emulator threads."""
    free = cell.free_pcpus
    if free.bit_count() < count + emulator:
        return TooFewCpus(count + emulator, free.bit_count())
    cores = _cores(cell)
    threads_per_core = max(core.bit_count() for core in cores)
    available = 0
    for threads in range(threads_per_core if count > 1 or policy == "require" else 1, 1, -1):
        usable = [core & free for core in cores if (core & free).bit_count() >= threads]
        available = max(available, threads * len(usable))
        if threads * len(usable) >= count:
            chosen = sorted(usable, key=_used_first)[: -(-count // threads)]
            return _split([members(core)[:threads] for core in chosen], count, emulator, free)
    if policy == "require":
        return TooFewCpus(count, available, cores=True)
    single = sorted((core & free for core in cores if core & free), key=_used_first)
    return _split([members(core) for core in single], count, emulator, free)


def _cores(cell: HostCell) -> list[int]:
    """Return the masks of the cell's cores. CPUs that are in no `siblings` are cores with a single thread."""
    in_siblings = 0
    for core in cell.siblings:
        in_siblings |= core
    return [*cell.siblings, *(1 << number for number in members(cell.pcpuset & ~in_siblings))]


def _used_first(core: int) -> tuple[int, int]:
    return core.bit_count(), core & -core


def _split(cores: list[list[int]], count: int, emulator: int, free: int) -> Pinned:
    """Take the guest's CPUs from `cores` in order, then the emulator's from the remaining threads or from `free`."""
    order = [number for core in cores for number in core]
    chosen = order[:count]
    rest = [*order[count:], *members(free & ~of(order))] if emulator else []
    by_core = [tuple(number for number in core if number in chosen) for core in cores]
    return Pinned(tuple(chosen), of(rest[:emulator]), tuple(row for row in by_core if len(row) > 1))
