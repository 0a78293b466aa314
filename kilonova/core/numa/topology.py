"""The NUMA topologies of hosts and guests as frozen values. Memory is in MiB; CPU sets are bit masks (`numa.cpus`)."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

SMALL: Final = -1
LARGE: Final = -2
ANY: Final = -3
"""Page sizes of a guest other than a number of KiB: the host's smallest, any larger one, or any of them."""

CpuPolicy = Literal["shared", "dedicated", "mixed"]
ThreadPolicy = Literal["prefer", "isolate", "require"]
EmulatorPolicy = Literal["share", "isolate"]


class Pages(msgspec.Struct, frozen=True, gc=False):
    """Memory pages of one size in a cell. reserved: number of pages that the operator keeps for the host."""

    size_kb: int
    total: int
    used: int = 0
    reserved: int = 0

    @property
    def free(self) -> int:
        """Number of pages available to guests."""
        return self.total - self.used - self.reserved


class HostCell(msgspec.Struct, frozen=True, gc=False):
    """One NUMA node of a host.

    cpuset: host CPUs that unpinned guest CPUs share.
    pcpuset: dedicated host CPUs.
    pinned: the dedicated CPUs in use.
    cpu_usage: number of unpinned guest CPUs.
    siblings: a mask of each core's threads; empty without SMT.

    physnets: physical networks whose NICs are attached to this node.
    tunneled: whether the NIC for tunneled networks is attached to this node.
    """

    id: int
    cpuset: int
    pcpuset: int
    memory_mb: int
    cpu_usage: int = 0
    memory_usage: int = 0
    pinned: int = 0
    siblings: tuple[int, ...] = ()
    pages: tuple[Pages, ...] = ()
    socket: int | None = None
    physnets: tuple[str, ...] = ()
    tunneled: bool = False

    @property
    def free_pcpus(self) -> int:
        """Dedicated CPUs that are not in use."""
        return self.pcpuset & ~self.pinned

    @property
    def free_memory_mb(self) -> int:
        """Memory not used by guests with a NUMA topology, without over-commitment."""
        return self.memory_mb - self.memory_usage


class HostTopology(msgspec.Struct, frozen=True, gc=False):
    """The NUMA topology of a host."""

    cells: tuple[HostCell, ...]

    @property
    def threads(self) -> bool:
        """Whether any core has more than one hardware thread (SMT)."""
        return any(core.bit_count() > 1 for cell in self.cells for core in cell.siblings)


class GuestCell(msgspec.Struct, frozen=True, gc=False):
    """One NUMA node of a guest. cpuset: unpinned guest CPUs; pcpuset: pinned ones. page_size: KiB, SMALL, LARGE or ANY.

    The other fields are set when the guest is fitted to a host.
    pinning: pairs of guest CPU and host CPU.
    emulator: host CPUs of the emulator threads.
    siblings: for each core a mask of the guest CPUs on it.
    """

    id: int
    cpuset: int
    pcpuset: int
    memory_mb: int
    page_size: int | None = None
    host_cell: int | None = None
    pinning: tuple[tuple[int, int], ...] = ()
    emulator: int = 0
    siblings: tuple[int, ...] = ()


class GuestTopology(msgspec.Struct, frozen=True, gc=False):
    """The NUMA topology that a guest requests or, once it is fitted, has on its host."""

    cells: tuple[GuestCell, ...]
    cpu_policy: CpuPolicy = "shared"
    thread_policy: ThreadPolicy | None = None
    emulator_threads: EmulatorPolicy | None = None

    @property
    def pinned(self) -> bool:
        """Whether any of the guest's CPUs are pinned."""
        return any(cell.pcpuset for cell in self.cells)

    @property
    def dedicated_cpus(self) -> int:
        """Number of dedicated host CPUs that the guest needs, including one for isolated emulator threads."""
        return sum(cell.pcpuset.bit_count() for cell in self.cells) + int(self.emulator_threads == "isolate")


class Limits(msgspec.Struct, frozen=True, gc=False):
    """Allocation ratios up to which a cell may be over-committed: guest CPUs per host CPU, and memory."""

    cpu_allocation_ratio: float = 1.0
    ram_allocation_ratio: float = 1.0
