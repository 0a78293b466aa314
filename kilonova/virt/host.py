"""Types with which a driver describes a host: its fixed identity, current state and resource usage."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import Any

from kilonova.bus.guest import GuestSpec
from kilonova.core import aliases
from kilonova.core.data_classes import dataclass
from kilonova.core.pci.devices import PciDevice
from kilonova.core.pci.mdev import MdevCapacity, MediatedDevice


@dataclass(frozen=True, slots=True)
class HostIdentity:
    """The fixed facts about a hypervisor host.

    uuid: the compute node's permanent UUID.
    hypervisor_version: a number that grows with each version.
    supported_instances: the (architecture, hypervisor type, VM mode) of guests that it can run.
    booted_at: the host's boot time in ISO 8601; None if unknown.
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
    """A NUMA node of a host.

    cpus: a bit mask of its CPUs.
    cores: a bit mask of sibling threads for each core.
    pages: (size in KiB, count).
    """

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
    """The current capacity and traits of a host, as its driver reports them. Memory in MiB, disk in GiB.

    free_disk_gb: free space on the guests' disk; None if the driver does not measure it.
    full: the host cannot take another guest, regardless of claims.

    traits: whether the host has each standard trait that the driver manages; other traits are left to operators.

    cells: the NUMA nodes; empty if unknown.
    devices: all PCI devices, whether or not guests may use them.
    mdevs: the mediated devices that each parent device can have, for each type.
    encrypted_guests: how many guests can have encrypted memory, by `hw:mem_encryption_model`.

    guest_overhead_mb: the hypervisor's memory overhead for one guest.
    overhead_mb: the overhead for all existing guests and one more, which is reserved in Placement.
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
    mdevs: tuple[MdevCapacity, ...] = ()
    encrypted_guests: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Usage:
    """The resources that the guests of a host use. Memory in MiB, disk in GiB."""

    guests: int = 0
    vcpus: int = 0
    memory_mb: int = 0
    disk_gb: int = 0


@dataclass(frozen=True, slots=True)
class DedicatedResources:
    """The host resources dedicated to one guest: its NUMA topology and PCI device addresses.

    numa_topology is serialized by `core.numa.serialization`.
    pci_devices are those of the flavor's aliases, and port_devices those of the guest's ports.
    """

    server: str
    numa_topology: str
    pci_devices: tuple[str, ...]
    port_devices: tuple[str, ...] = ()
    mdevs: tuple[MediatedDevice, ...] = ()

    @classmethod
    def from_spec(cls, server: str, spec: GuestSpec) -> DedicatedResources | None:
        """Return the resources that a guest's spec names, or None if it names none."""
        held = spec.numa_topology, spec.pci_devices, tuple(filter(None, (v.pci_slot for v in spec.vifs))), spec.mdevs
        return cls(server, *held) if any(held) else None


aliases.install(globals())
