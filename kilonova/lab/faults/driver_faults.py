"""Injected driver errors and delays, applied to an agent's commands just before they reach any driver.

A delayed command holds no thread: the agent sets it aside and checks again later.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from typing import Any, Final

from kilonova.bus.guest_commands import DeviceChange, Rebuild, Rescue, Spawn
from kilonova.core import clock, phases
from kilonova.core.data_classes import dataclass
from kilonova.lab.faults.active_faults import ActiveFaults, Fault
from kilonova.lab.faults.kinds import (
    CALLS,
    DRIVER_DELAY,
    DRIVER_ERROR,
    HYPERVISOR_HUNG,
    INTERFACE_CALL,
    SERVER_HOLD,
    SLOW_BUILD,
    SLOW_IMAGE,
)
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestUnharmed

_ERRORS: Final = {"failed": GuestFailed, "aborted": GuestAborted, "unharmed": GuestUnharmed}
_MAX_TRACKED_COMMANDS: Final = 2000  # commands; conductors keep at most 500 open at an agent


@dataclass(frozen=True, slots=True)
class _TriggeredFaults:
    """The injected faults that a command to a compute agent triggered when it arrived."""

    at: float
    delays: tuple[Fault, ...]
    error: Fault | None

    def get_remaining_delay(self) -> float:
        """Return the seconds for which injected faults still delay an agent's command.

        Delays add up. A fault that blocks the command until the fault is removed gives infinity.
        """
        delay: float = sum(fault.parameters.get("seconds", float("inf")) for fault in self.delays if not fault.removed)
        return self.at + delay - clock.monotonic()


class CommandFaults:
    """A thread-safe hook that applies injected faults to an agent's commands.

    names_of: returns the names of the server with a given id; empty if the server no longer exists.
    """

    def __init__(self, faults: ActiveFaults, names_of: Callable[[str], Collection[str]]) -> None:
        self._faults, self._names_of = faults, names_of
        self._lock = threading.Lock()
        self._hits: dict[str, _TriggeredFaults] = {}  # by command, so that a rechecked command triggers faults once

    def check_command(self, command: str, request: Any) -> float:
        """Apply injected faults to an agent's command: return the seconds it must still wait, or 0 if it may run.

        Once any delay has passed, raises the driver's error if a fault makes the command fail.
        """
        if not self._faults.all and not self._hits:
            return 0.0
        hits = self._get_triggered(command, request)
        if (remaining := hits.get_remaining_delay()) > 0:
            return remaining
        for fault in hits.delays:
            if fault.kind is SLOW_IMAGE:
                phases.add(phases.IMAGE_DOWNLOAD, min(fault.parameters["seconds"], clock.monotonic() - hits.at))
        if hits.error is not None and not hits.error.removed:
            reason = f"the failure of {CALLS[command]} was injected through the lab API (fault {hits.error.id})"
            raise _ERRORS[hits.error.parameters["outcome"]](reason=reason)
        return 0.0

    def _get_triggered(self, command: str, request: Any) -> _TriggeredFaults:
        with self._lock:
            hits = self._hits.pop(request.ticket.id, None) or self._trigger_faults(command, request)
            if hits.delays:
                self._hits[request.ticket.id] = hits
            if len(self._hits) > _MAX_TRACKED_COMMANDS:
                del self._hits[next(iter(self._hits))]
        return hits

    def _trigger_faults(self, command: str, request: Any) -> _TriggeredFaults:
        ticket, image = request.ticket, _get_required_image(request)
        names = self._names_of(ticket.server) if self._faults.list_by_kind(SERVER_HOLD) else ()
        is_interface = isinstance(request, DeviceChange) and request.vif is not None
        calls = [CALLS[command], INTERFACE_CALL] if is_interface else [CALLS[command]]
        event = {"host": [ticket.host], "call": calls, "server": [ticket.server, *names], "image": [image]}
        applies = {
            DRIVER_DELAY: True,
            SERVER_HOLD: True,
            HYPERVISOR_HUNG: True,
            SLOW_BUILD: isinstance(request, Spawn),
            SLOW_IMAGE: bool(image),
        }
        delays = [self._faults.trigger(kind, event) for kind in applies if applies[kind]]
        return _TriggeredFaults(
            clock.monotonic(), tuple(filter(None, delays)), self._faults.trigger(DRIVER_ERROR, event)
        )


def _get_required_image(request: Any) -> str:
    """Return the id of the image that the host needs for a command; empty if it needs none."""
    if isinstance(request, Rescue):
        return request.image.id
    return request.guest.image.id if isinstance(request, Spawn | Rebuild) else ""
