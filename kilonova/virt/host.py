"""A host as its driver describes it: an identity that never changes, a state that does, and what its guests hold."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from kilonova.core.pci.devices import PciDevice


@dataclass(frozen=True, slots=True)
class HostIdentity:
    """A hypervisor. uuid is its node's, the same for ever; hypervisor_version a number that grows.

    supported_instances: (architecture, hypervisor type, virtual machine mode) of guests that it can run.
    booted_at: when the host was started, in ISO 8601; None if the driver does not know.
    """

    host: str
    node: str
    uuid: str
    hypervisor_type: str
    hypervisor_version: int
    host_ip: str | None = None
    cpu_info: Mapping[str, Any] = field(default_factory=dict)
    supported_instances: tuple[tuple[str, str, str], ...] = ()
    booted_at: str | None = None


@dataclass(frozen=True, slots=True)
class CellFacts:
    """One NUMA node: its CPUs and the threads of each core as masks, MiB of memory, pages as (KiB, number)."""

    id: int
    cpus: int
    cores: tuple[int, ...]
    memory_mb: int
    pages: tuple[tuple[int, int], ...] = ()
    socket: int | None = None
    physnets: tuple[str, ...] = ()
    tunneled: bool = False


@dataclass(frozen=True, slots=True)
class HostState:
    """A host at this moment, read anew for each report. Memory in MiB, disk in GiB.

    free_disk_gb: what is free on the disk of the guests, None where the driver does not look. traits: standard traits
    that the driver knows to tell, and whether the host has them; other traits are left to operators. cells: its NUMA
    nodes, none where the driver does not know them. devices: every PCI device, offered or not. full: it has no
    room for another guest, whatever its guests have claimed. overhead_mb: memory that the hypervisor itself takes for
    the present guests and one more; it is reserved in Placement. guest_overhead_mb: the same for one guest.
    """

    vcpus: int
    memory_mb: int
    local_gb: int
    free_disk_gb: int | None = None
    traits: Mapping[str, bool] = field(default_factory=dict)
    cells: tuple[CellFacts, ...] = ()
    devices: tuple[PciDevice, ...] = ()
    full: bool = False
    overhead_mb: int = 0
    guest_overhead_mb: int = 0


@dataclass(frozen=True, slots=True)
class Usage:
    """What the guests of a host hold. memory in MiB, disk in GiB."""

    guests: int = 0
    vcpus: int = 0
    memory_mb: int = 0
    disk_gb: int = 0


@dataclass(frozen=True, slots=True)
class Held:
    """What one guest has for itself: its NUMA topology (a text of `core.numa.wire`) and addresses of PCI devices."""

    server: str
    numa_topology: str
    pci_devices: tuple[str, ...]
