"""Assigns guest cells to host cells, and computes the host's topology afterwards.

Each guest cell gets a host cell of its own. Host cells are tried in an order of preference. The scheduler's filter and
the agent's claim both use these functions, so their results differ only if the host has changed in between.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import combinations
from typing import Any

from msgspec.structs import replace

from kilonova.core.data_classes import dataclass
from kilonova.core.numa.cpus import list_cpus, to_mask
from kilonova.core.numa.pinning import CpuShortage, pin
from kilonova.core.numa.topology import (
    ANY,
    LARGE,
    SMALL,
    GuestCell,
    GuestTopology,
    HostCell,
    HostTopology,
    Limits,
    Pages,
)

Accepts = Callable[[Sequence[HostCell]], bool]
"""Whether the guest's devices and networks are available near a set of host cells."""


@dataclass(frozen=True, slots=True)
class Misfit:
    """The reason why a guest does not fit a host's NUMA topology.

    reason: a format string with `{}` for each of `numbers`.
    stage: number of the check that failed; the higher it is, the closer the guest was to fitting.
    """

    reason: str
    numbers: tuple[Any, ...]
    stage: int = 0

    def __str__(self) -> str:
        return self.reason.format(*self.numbers)


@dataclass(frozen=True, slots=True)
class _Shortage:
    """The resource that a host NUMA cell lacks for a guest cell. stage: position of the failed check."""

    stage: int
    resource: str
    wanted: int
    has: int


def fit(
    host: HostTopology,
    guest: GuestTopology,
    limits: Limits | None = None,
    *,
    accepts: Accepts | None = None,
    avoid: frozenset[int] = frozenset(),
    pack: bool = False,
) -> GuestTopology | Misfit:
    """Fit a guest's NUMA topology to a host.

    Returns the guest's topology with host cells, CPUs and page sizes filled in, or a Misfit with the reason.

    limits: allocation ratios for memory and unpinned CPUs; with None, the usage of other guests is ignored.
    accepts: a function that must also approve the chosen host cells.
    avoid: ids of host cells to try last, because they have devices that the guest does not need.
    pack: prefer host cells that are in use to free ones.
    """
    if len(host.cells) < len(guest.cells):
        return Misfit("the guest has {} NUMA cells, the host {}", (len(guest.cells), len(host.cells)))
    if guest.thread_policy == "require" and guest.pinned and not host.threads:
        return Misfit("the guest requires threads of one core, and the host's cores have one thread each", ())
    if guest.thread_policy == "isolate" and guest.pinned and host.threads:
        return Misfit("the guest wants cores to itself, and the host's cores have several threads each", ())
    ordered = _sort_by_preference(host.cells, guest, avoid, pack=pack)
    if len(guest.cells) == 1:
        return _fit_single_cell(ordered, guest, limits, accepts)
    results = [[_fit_cell(cell, guest_cell, guest, limits) for cell in ordered] for guest_cell in guest.cells]
    for row in results:
        if not any(isinstance(cell, GuestCell) for cell in row):
            return _to_misfit([cell for cell in row if isinstance(cell, _Shortage)])
    possible = [to_mask(index for index, cell in enumerate(row) if isinstance(cell, GuestCell)) for row in results]
    matched = False
    for indices in combinations(range(len(ordered)), len(guest.cells)):
        chosen = _assign(possible, to_mask(indices))
        if chosen is None:
            continue
        matched = True
        if accepts is None or accepts([ordered[index] for index in chosen]):
            cells = tuple(results[number][index] for number, index in enumerate(chosen))
            return replace(guest, cells=cells)
    if matched:
        return _NOT_ACCEPTED
    return Misfit(
        "the guest's {} cells fit one by one, but not all at once in the host's {}",
        (len(guest.cells), len(host.cells)),
        stage=8,
    )


_NOT_ACCEPTED = Misfit("the cells with room lack the devices or networks that the guest wants near it", (), stage=9)


def _fit_single_cell(
    ordered: Sequence[HostCell], guest: GuestTopology, limits: Limits | None, accepts: Accepts | None
) -> GuestTopology | Misfit:
    """Fit a guest with a single cell, which is the usual case: the first suitable host cell is taken."""
    shortages: list[_Shortage] = []
    for cell in ordered:
        fitted = _fit_cell(cell, guest.cells[0], guest, limits)
        if isinstance(fitted, _Shortage):
            shortages.append(fitted)
        elif accepts is None or accepts([cell]):
            return replace(guest, cells=(fitted,))
    return _to_misfit(shortages) if len(shortages) == len(ordered) else _NOT_ACCEPTED


def _sort_by_preference(
    cells: Iterable[HostCell], guest: GuestTopology, avoid: frozenset[int], *, pack: bool
) -> list[HostCell]:
    sign = 1 if pack else -1
    pinned = guest.pinned

    def key(cell: HostCell) -> tuple[bool, int, int, int]:
        cpus = cell.free_pcpus.bit_count() if pinned else cell.cpuset.bit_count() - cell.cpu_usage
        return cell.id in avoid, sign * cpus, sign * cell.free_memory_mb, cell.id

    return sorted(cells, key=key)


def _assign(possible: Sequence[int], allowed: int) -> list[int] | None:
    """Return a different host NUMA cell for each guest cell, or None if that is impossible.

    possible: for each guest cell, the bit mask of the host cells that it fits into.
    allowed: the bit mask of the host cells that may be used.

    Earlier guest cells choose first, and lower bits are preferred.
    """
    chosen: list[int] = []
    for number, row in enumerate(possible):
        for index in list_cpus(row & allowed):
            rest = allowed & ~(1 << index)
            if _can_assign(possible[number + 1 :], rest):
                chosen.append(index)
                allowed = rest
                break
        else:
            return None
    return chosen


def _can_assign(possible: Sequence[int], allowed: int) -> bool:
    """Return whether every guest cell can get a host cell of its own: bipartite matching with augmenting paths."""
    owner: dict[int, int] = {}

    def find(number: int, seen: set[int]) -> bool:
        for index in list_cpus(possible[number] & allowed):
            if index in seen:
                continue
            seen.add(index)
            if index not in owner or find(owner[index], seen):
                owner[index] = number
                return True
        return False

    return all(find(number, set()) for number in range(len(possible)))


def _to_misfit(shortages: Sequence[_Shortage]) -> Misfit:
    """Summarize the host cells' shortages as one Misfit, using the cell that came closest to fitting.

    That is the cell that passed the most checks and, among those, has the most of the missing resource.
    """
    stage = max(row.stage for row in shortages)
    best = max((row for row in shortages if row.stage == stage), key=lambda row: row.has)
    reason = f"no cell of {{}} has {{}} {best.resource}, most is {{}}"
    return Misfit(reason, (len(shortages), best.wanted, best.has), stage)


# -- one cell


def _fit_cell(
    cell: HostCell, guest_cell: GuestCell, guest: GuestTopology, limits: Limits | None
) -> GuestCell | _Shortage:
    emulator = int(guest.emulator_threads == "isolate" and guest_cell.id == guest.cells[0].id)
    # the allocation ratios do not apply to a guest whose CPUs are all pinned, because it over-commits nothing
    shortage = _check_size(cell, guest_cell, emulator, None if guest.cpu_policy == "dedicated" else limits)
    if shortage is not None:
        return shortage
    pages = _choose_page_size(cell, guest_cell)
    if isinstance(pages, _Shortage):
        return pages
    fitted = replace(guest_cell, host_cell=cell.id, page_size=pages)
    if not guest_cell.pcpuset and not emulator:
        return fitted
    pinned = pin(cell, guest_cell.pcpuset.bit_count(), emulator, guest.thread_policy)
    if isinstance(pinned, CpuShortage):
        resource = "free threads that share cores" if pinned.cores else "free dedicated CPUs"
        return _Shortage(7 if pinned.cores else 6, resource, pinned.wanted, pinned.available)
    pairs = tuple(zip(list_cpus(guest_cell.pcpuset), pinned.cpus, strict=True))
    guest_cpu = {host: number for number, host in pairs}
    siblings = tuple(to_mask(guest_cpu[host] for host in core) for core in pinned.shared_cores)
    return replace(fitted, pinning=pairs, emulator=pinned.emulator, siblings=siblings)


def _check_size(cell: HostCell, guest_cell: GuestCell, emulator: int, limits: Limits | None) -> _Shortage | None:
    """Check that a guest NUMA cell's memory and CPUs fit into a host cell.

    The guest cell must not be larger than the host cell, whatever the allocation ratios. It must also fit into the
    capacity that is still free under the allocation ratios in `limits`.
    """
    floating, pinned = guest_cell.cpuset.bit_count(), guest_cell.pcpuset.bit_count() + emulator
    if guest_cell.memory_mb > cell.memory_mb:
        return _Shortage(1, "MiB of memory", guest_cell.memory_mb, cell.memory_mb)
    if floating > cell.cpuset.bit_count():
        return _Shortage(2, "shared CPUs", floating, cell.cpuset.bit_count())
    if pinned > cell.pcpuset.bit_count():
        return _Shortage(2, "dedicated CPUs", pinned, cell.pcpuset.bit_count())
    if limits is None:
        return None
    free_cpus = int(cell.cpuset.bit_count() * limits.cpu_allocation_ratio) - cell.cpu_usage
    if floating and floating > free_cpus:
        return _Shortage(3, "shared CPUs left within the allocation ratio", floating, free_cpus)
    free_mb = int(cell.memory_mb * limits.ram_allocation_ratio) - cell.memory_usage
    if guest_cell.memory_mb > free_mb:
        return _Shortage(4, "MiB of memory left within the allocation ratio", guest_cell.memory_mb, free_mb)
    return None


def _choose_page_size(cell: HostCell, guest_cell: GuestCell) -> int | _Shortage | None:
    """Return the page size (KiB) for the guest's memory; None when the guest requests none."""
    sizes = sorted(cell.pages, key=lambda pages: pages.size_kb)
    memory = guest_cell.memory_mb * 1024
    if guest_cell.page_size is None:
        # ordinary memory may be over-committed, but one guest gets no more than the cell's small pages in total
        small = sizes[0].total * sizes[0].size_kb if sizes else memory
        if memory > small:
            return _Shortage(5, "MiB of memory in small pages", guest_cell.memory_mb, small // 1024)
        return None
    if guest_cell.page_size == SMALL:
        allowed = sizes[:1]
    elif guest_cell.page_size == LARGE:
        allowed = sizes[1:][::-1]
    elif guest_cell.page_size == ANY:
        allowed = sizes[::-1]
    else:
        allowed = [pages for pages in sizes if pages.size_kb == guest_cell.page_size]
    for pages in allowed:
        if memory % pages.size_kb == 0 and memory <= pages.free * pages.size_kb:
            return pages.size_kb
    return _Shortage(
        5, _describe_page_size(guest_cell.page_size), guest_cell.memory_mb, max(map(_free_mb, allowed), default=0)
    )


def _free_mb(pages: Pages) -> int:
    return pages.free * pages.size_kb // 1024


def _describe_page_size(size: int) -> str:
    words = {SMALL: "small pages", LARGE: "large pages", ANY: "pages of one size"}
    return f"MiB free in {words.get(size, f'pages of {size} KiB')}"


# -- the host afterwards


def add_usage(host: HostTopology, guest: GuestTopology) -> HostTopology:
    """Return the host's topology with the usage of a fitted guest added."""
    by_id = {cell.host_cell: cell for cell in guest.cells}
    return HostTopology(
        tuple(_add_cell_usage(cell, by_id[cell.id]) if cell.id in by_id else cell for cell in host.cells)
    )


def add_all_usage(host: HostTopology, guests: Iterable[GuestTopology]) -> HostTopology:
    """Return the host's topology with the usage of all these guests added."""
    for guest in guests:
        host = add_usage(host, guest)
    return host


def _add_cell_usage(cell: HostCell, guest_cell: GuestCell) -> HostCell:
    pinned = to_mask(host for _, host in guest_cell.pinning) | guest_cell.emulator
    pages = cell.pages
    if guest_cell.page_size is not None:
        count = guest_cell.memory_mb * 1024 // guest_cell.page_size
        pages = tuple(
            replace(row, used=row.used + count) if row.size_kb == guest_cell.page_size else row for row in cell.pages
        )
    return replace(
        cell,
        cpu_usage=cell.cpu_usage + guest_cell.cpuset.bit_count(),
        memory_usage=cell.memory_usage + guest_cell.memory_mb,
        pinned=cell.pinned | pinned,
        pages=pages,
    )
