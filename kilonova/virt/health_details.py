"""The optional driver protocol that tells why the hosts of `Health.silent_hosts` do not work."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, Protocol, runtime_checkable

from kilonova.core import host_faults
from kilonova.virt.driver import Driver, need, offers, silent_hosts

HostFault = Literal["unreachable", "blocked", "storage", "full"]
"""What hangs: the whole hypervisor, only its list of guests, or the storage of the guests' disks.

With "full", that storage has no space left. Such a host is not silent.
"""


@runtime_checkable
class HealthDetails(Protocol):
    """Driver protocol that names the fault of each host that `Health` reports."""

    def host_faults(self) -> Mapping[str, HostFault]:
        """Return the faults by host, without blocking. With "blocked", `Inventory.usage` remains up to date."""
        ...


def read_faults(driver: Driver) -> dict[str, str]:
    """Return the faults of a driver's hosts. Without `HealthDetails`, each silent host is unreachable."""
    if offers(driver, HealthDetails):
        return dict(need(driver, HealthDetails).host_faults())
    return dict.fromkeys(silent_hosts(driver), host_faults.UNREACHABLE)
