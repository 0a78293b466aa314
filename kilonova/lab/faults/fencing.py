"""The checks and fence devices of the hosts of an all-in-one cloud, which follow the fault `host-unreachable`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kilonova.clients.fencing import FenceDevice, FencingFailed
from kilonova.lab.faults.active_faults import ActiveFaults, Fault
from kilonova.lab.faults.kinds import HOST_UNREACHABLE


@dataclass(frozen=True, slots=True)
class LabFencing:
    """The `Fencing` of hosts that share one machine. stop_guests: forces off all guests of a host."""

    faults: ActiveFaults
    stop_guests: Callable[[str], None]

    def check(self, host: str, address: str | None) -> str | None:
        return None if self.list_faults(host) else "Its hypervisor responds."

    def list_devices(self, host: str) -> Sequence[FenceDevice]:
        return (_PowerSwitch(self, host),)

    def list_faults(self, host: str) -> list[Fault]:
        """Return the faults that make a host unreachable."""
        return [fault for fault in self.faults.list_by_kind(HOST_UNREACHABLE) if fault.selectors["host"] == host]


@dataclass(frozen=True, slots=True)
class _PowerSwitch:
    fencing: LabFencing
    host: str
    name: str = "The lab's power switch"

    def power_off(self) -> None:
        if any(fault.parameters["fencing"] == "fails" for fault in self.fencing.list_faults(self.host)):
            raise FencingFailed(reason=f"{self.name} does not respond.")
        self.fencing.stop_guests(self.host)
