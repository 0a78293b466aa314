"""The driver protocol for the CPU metrics of hosts. The rules of `virt.driver` apply to it too."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol, runtime_checkable

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class CpuTimes:
    """The nanoseconds that all CPUs of a host together have spent in each state, and their frequency in MHz.

    The times count from any fixed moment, such as the host's boot. `user` includes the guests.
    """

    user: int
    kernel: int
    idle: int
    iowait: int
    frequency: int


@runtime_checkable
class CpuStatistics(Protocol):
    """Driver protocol for `[DEFAULT] compute_monitors = cpu.virt_driver`."""

    def cpu_times(self, hosts: Iterable[str]) -> Mapping[str, CpuTimes]:
        """Return the current CPU times of each host. Omits hosts whose hypervisor is unreachable.

        Raises HostUnknown.
        """
        ...
