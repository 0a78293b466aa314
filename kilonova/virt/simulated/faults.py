"""Failures on order for the simulated driver: which call of which command fails, and how.

Written as `command@N` or `command@N-M` (calls counted from 1 in this process), and `command@N:host` to count and fail
only on one host. With `!` at the end no other host should be tried, with `~` the guest is as it was before.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Iterable
from dataclasses import dataclass

from kilonova.core.errors import Invalid, KilonovaError
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestUnharmed

COMMANDS = (
    "spawn", "destroy", "power", "rescue", "snapshot", "disk", "vif", "share", "order", "console",
    "pack", "unpack", "offer", "transfer", "land",
)  # fmt: skip
_ERRORS: dict[str, type[KilonovaError]] = {"": GuestFailed, "!": GuestAborted, "~": GuestUnharmed}
_FORM = re.compile(r"(?P<command>[a-z]+)@(?P<first>\d+)(-(?P<last>\d+))?(:(?P<host>[\w.-]+))?(?P<error>[!~]?)")


class FaultInvalid(Invalid):
    code, message = "fault_invalid", "{text!r} is not a fault: command@N, command@N-M, command@N:host, with ! or ~."


@dataclass(frozen=True, slots=True)
class InjectedFault:
    """Calls first to last of a command fail with an error, on one host or all together."""

    command: str
    first: int
    last: int
    host: str | None = None
    error: type[KilonovaError] = GuestFailed


def parse(text: str) -> InjectedFault:
    """Return one fault as written in the configuration. FaultInvalid."""
    found = _FORM.fullmatch(text.strip())
    if found is None or found["command"] not in COMMANDS:
        raise FaultInvalid(text=text)
    first = int(found["first"])
    return InjectedFault(found["command"], first, int(found["last"] or first), found["host"], _ERRORS[found["error"]])


class FaultPlan:
    """Counts calls and raises when one's turn has come. Safe from any thread."""

    def __init__(self, faults: Iterable[InjectedFault]) -> None:
        self._faults = tuple(faults)
        self._counts = [0] * len(self._faults)
        self._lock = threading.Lock()

    def check(self, command: str, host: str) -> None:
        """GuestFailed, GuestAborted or GuestUnharmed when this call is one that must fail."""
        assert command in COMMANDS, f"add {command} to COMMANDS in simulated_faults.py"
        if self._faults:
            fault = self._due(command, host)
            if fault is not None:
                raise fault.error(
                    host=host, reason=f"a fault was ordered for {command} calls {fault.first} to {fault.last}"
                )

    def _due(self, command: str, host: str) -> InjectedFault | None:
        due = None
        with self._lock:
            for number, fault in enumerate(self._faults):
                if fault.command == command and fault.host in (None, host):
                    self._counts[number] += 1
                    if fault.first <= self._counts[number] <= fault.last:
                        due = fault
        return due
