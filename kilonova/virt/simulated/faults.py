"""Fault injection for the simulated driver: which calls of which command fail, and with which error.

A fault is written `command@N` or `command@N-M`, where calls are counted from 1 in this process. `command@N:host` counts
and fails only on that host. The default error is GuestFailed; a trailing `!` selects GuestAborted (no other host is
tried), and `~` selects GuestUnharmed (the guest is unchanged).
"""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Collection, Iterable

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, KilonovaError
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestUnharmed

LOG = logging.getLogger(__name__)

COMMANDS = (
    "spawn", "destroy", "power", "rescue", "snapshot", "disk", "vif", "share", "order", "console",
    "pack", "unpack", "offer", "transfer", "land",
)  # fmt: skip
_ERRORS: dict[str, type[KilonovaError]] = {"": GuestFailed, "!": GuestAborted, "~": GuestUnharmed}
_PATTERN = re.compile(
    r"(?P<command>[a-z]+)@(?P<first>\d{1,9})(-(?P<last>\d{1,9}))?(:(?P<host>[\w.-]+))?(?P<error>[!~]?)"
)


class FaultInvalid(Invalid):
    code = "fault_invalid"
    message = (
        "[simulated] faults: {text!r} is not a fault: command@N, command@N-M, command@N:host, with ! or ~."
        f" Calls are counted from 1, and the commands are {', '.join(COMMANDS)}."
    )


@dataclass(frozen=True, slots=True)
class InjectedFault:
    """A rule that makes calls number `first` to `last` of a driver command fail with `error`.

    host: count only calls for this host; None counts the calls for all hosts together.
    """

    command: str
    first: int
    last: int
    host: str | None = None
    error: type[KilonovaError] = GuestFailed


def parse(text: str) -> InjectedFault:
    """Parse a fault from its notation in the configuration. Raises FaultInvalid."""
    match = _PATTERN.fullmatch(text.strip())
    if match is None or match["command"] not in COMMANDS:
        raise FaultInvalid(text=text)
    first, last = int(match["first"]), int(match["last"] or match["first"])
    if last < max(1, first):
        raise FaultInvalid(text=text)
    return InjectedFault(match["command"], first, last, match["host"], _ERRORS[match["error"]])


class FaultPlan:
    """A thread-safe counter of driver calls that raises the injected faults when they are due."""

    def __init__(self, faults: Iterable[InjectedFault]) -> None:
        self._faults = tuple(faults)
        self._counts = [0] * len(self._faults)
        self._lock = threading.Lock()

    def warn_of_unknown_hosts(self, hosts: Collection[str]) -> None:
        """Log the faults' hosts that are not among `hosts`. They are no error, because agents may share a file."""
        if unknown := {fault.host for fault in self._faults if fault.host and fault.host not in hosts}:
            LOG.warning("[simulated] faults names hosts that this agent does not have: %s", ", ".join(sorted(unknown)))

    def check(self, command: str, host: str) -> None:
        """Count a call, and raise GuestFailed, GuestAborted or GuestUnharmed if a fault is due."""
        assert command in COMMANDS, f"add {command} to COMMANDS in virt/simulated/faults.py"
        if self._faults:
            fault = self._find_due_fault(command, host)
            if fault is not None:
                raise fault.error(
                    host=host, reason=f"a fault was ordered for {command} calls {fault.first} to {fault.last}"
                )

    def _find_due_fault(self, command: str, host: str) -> InjectedFault | None:
        due = None
        with self._lock:
            for number, fault in enumerate(self._faults):
                if fault.command == command and fault.host in (None, host):
                    self._counts[number] += 1
                    if fault.first <= self._counts[number] <= fault.last:
                        due = fault
        return due
