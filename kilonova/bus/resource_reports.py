"""The messages in which an agent reports the resources and metrics of its hosts. `bus.calls` declares their method."""

from __future__ import annotations

from datetime import datetime
from typing import Any

import msgspec


class HostReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """An agent's report of one hypervisor's resources, sent only if they changed since the last report.

    numa_topology, pci_stats: serialized by `core.numa.serialization` and `core.pci.pools`; None if the host has none.
    """

    host: str
    node: str
    uuid: str
    hypervisor_type: str
    hypervisor_version: int
    vcpus: int
    memory_mb: int
    local_gb: int
    host_ip: str | None = None
    cpu_info: dict[str, Any] = {}
    vcpus_used: int = 0
    memory_mb_used: int = 0
    local_gb_used: int = 0
    running_vms: int = 0
    disk_available_least: int | None = None
    supported_instances: tuple[tuple[str, str, str], ...] = ()
    stats: dict[str, Any] = {}
    cpu_allocation_ratio: float = 4.0
    ram_allocation_ratio: float = 1.0
    disk_allocation_ratio: float = 1.0
    numa_topology: str | None = None
    pci_stats: str | None = None


class HostMetrics(msgspec.Struct, frozen=True):
    """The metrics of `[DEFAULT] compute_monitors` for some hosts. Percentages are whole numbers from 0 to 100.

    source: the name of the driver that measured them.
    timestamp: the time of the latest measurement.
    values: the values of each host, in the order of `names`.
    """

    source: str
    timestamp: datetime
    names: tuple[str, ...]
    values: dict[str, tuple[int, ...]]

    def list_for_host(self, host: str) -> list[dict[str, Any]]:
        """Return the name and value of each of a host's metrics; empty if the host has none."""
        values = self.values.get(host, ())
        return [{"name": name, "value": value} for name, value in zip(self.names, values, strict=False)]


class HostReports(msgspec.Struct, frozen=True, omit_defaults=True):
    """A batch of up to 500 hosts' resource reports from one agent, or the new metrics of all its hosts.

    epoch: increases each time the agent starts.
    metrics: with `reports`, the current metrics of these hosts. Without, those of a new measurement.
    """

    agent: str
    epoch: int
    version: int
    reports: tuple[HostReport, ...]
    metrics: HostMetrics | None = None
