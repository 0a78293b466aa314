"""Distributes a guest's CPUs and memory over its NUMA cells: evenly, or as the flavor or image says."""

from __future__ import annotations

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.numa.cpus import format_mask, range_mask
from kilonova.core.numa.topology import GuestCell


class CellsInvalid(Invalid):
    """The CPUs or memory of the requested NUMA cells do not match the flavor's totals."""

    code, message = "cells_invalid", "{why}"


@dataclass(frozen=True, slots=True)
class CellLayout:
    """The NUMA cells that a flavor or image requests for a guest.

    cpus: the CPU bit mask of each cell.
    memory_mb: the memory of each cell. Both are empty for an even distribution.
    """

    count: int
    cpus: tuple[int, ...] = ()
    memory_mb: tuple[int, ...] = ()


def build_guest_cells(
    cpus: int, memory_mb: int, pinned: int, page_size: int | None, layout: CellLayout
) -> tuple[GuestCell, ...]:
    """Split a guest's CPUs and memory into NUMA cells. Raises CellsInvalid if the layout does not match them.

    pinned: mask of the guest CPUs that each need a dedicated host CPU.
    """
    all_cpus = range_mask(cpus)
    masks, sizes = (layout.cpus, layout.memory_mb) if layout.cpus else _split_evenly(cpus, memory_mb, layout.count)
    _check_layout(all_cpus, memory_mb, masks, sizes)
    return tuple(
        GuestCell(number, mask & ~pinned, mask & pinned, size, page_size)
        for number, (mask, size) in enumerate(zip(masks, sizes, strict=True))
    )


def _split_evenly(cpus: int, memory_mb: int, count: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
    if cpus % count or memory_mb % count:
        raise CellsInvalid(
            why=f"{cpus} CPUs and {memory_mb} MiB cannot be dealt evenly to {count} NUMA cells; "
            "set hw:numa_cpus.N and hw:numa_mem.N."
        )
    share = cpus // count
    return tuple(((1 << share) - 1) << (share * number) for number in range(count)), (memory_mb // count,) * count


def _check_layout(vcpus: int, memory_mb: int, masks: tuple[int, ...], sizes: tuple[int, ...]) -> None:
    assigned = 0
    for number, mask in enumerate(masks):
        if assigned & mask:
            raise CellsInvalid(why=f"CPUs {format_mask(assigned & mask)} are in two NUMA cells.")
        if not mask:
            raise CellsInvalid(why=f"NUMA cell {number} has no CPU.")
        assigned |= mask
    if assigned & ~vcpus:
        raise CellsInvalid(
            why=(
                f"CPUs {format_mask(assigned & ~vcpus)} of the NUMA cells are not "
                f"among the flavor's {vcpus.bit_count()}."
            )
        )
    if assigned != vcpus:
        raise CellsInvalid(why=f"CPUs {format_mask(vcpus & ~assigned)} are in no NUMA cell.")
    if sum(sizes) != memory_mb:
        raise CellsInvalid(why=f"The NUMA cells have {sum(sizes)} MiB of memory, the flavor {memory_mb}.")
