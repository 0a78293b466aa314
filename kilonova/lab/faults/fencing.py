"""The checks and fence devices of the hosts of an all-in-one cloud, which follow the injected faults."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kilonova.clients.fencing import FenceDevice, FencingFailed
from kilonova.core.data_classes import dataclass
from kilonova.lab.faults.active_faults import ActiveFaults, Fault
from kilonova.lab.faults.kinds import HOST_UNREACHABLE, HYPERVISOR_HUNG, FaultKind


@dataclass(frozen=True, slots=True)
class LabFencing:
    """The `Fencing` of hosts that share one machine. power_off: simulates a host's loss of power."""

    faults: ActiveFaults
    power_off: Callable[[str], None]

    def check(self, host: str, address: str | None) -> str | None:
        return None if self.list_faults(host) else "Its hypervisor responds."

    def list_devices(self, host: str) -> Sequence[FenceDevice]:
        return (_PowerSwitch(self, host),)

    def list_faults(self, host: str, kind: FaultKind = HOST_UNREACHABLE) -> list[Fault]:
        """Return a host's faults of one kind."""
        return [fault for fault in self.faults.list_by_kind(kind) if fault.selectors["host"] == host]


@dataclass(frozen=True, slots=True)
class _PowerSwitch:
    fencing: LabFencing
    host: str
    name: str = "The lab's power switch"

    def power_off(self) -> None:
        faults = (*self.fencing.list_faults(self.host), *self.fencing.list_faults(self.host, HYPERVISOR_HUNG))
        if any(fault.parameters["fencing"] == "fails" for fault in faults):
            raise FencingFailed(reason=f"{self.name} does not respond.")
        self.fencing.power_off(self.host)
