"""Corrects the power state of a guest after a power command that a hard reboot has overtaken.

A hard reboot does not wait for the running command, which may hang. If that command takes effect later, the guest is
returned to the state in which the commands since the reboot have left it.
"""

from __future__ import annotations

import logging
import threading
from typing import Any, Final

from kilonova.bus import guest_commands
from kilonova.bus.calls import CommandReport
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
from kilonova.core import states
from kilonova.virt.driver import Driver, Lifecycle, PowerTarget, need

LOG = logging.getLogger(__name__)

_TARGETS: Final[dict[object, PowerTarget]] = {
    states.RUNNING: "running",
    states.POWER_PAUSED: "paused",
    states.POWER_SUSPENDED: "suspended",
    states.SHUTDOWN: "shutdown",
}


class OvertakenPowerCommands:
    """The overtaken power commands that have not been corrected yet. Thread-safe."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._lock = threading.Lock()
        self._overtaken: dict[str, tuple[str, PowerTarget | None]] = {}  # by command id: server, and state if known

    def __contains__(self, ticket: CommandId) -> bool:
        return ticket.id in self._overtaken

    def add(self, ticket: CommandId) -> None:
        """Remember a power command that is running while a hard reboot starts."""
        with self._lock:
            self._overtaken[ticket.id] = (ticket.server, None)

    def record(self, row: Call[Any, Any], report: CommandReport) -> None:
        """Record a command's result. After a failure, or a command that may move the guest, nothing is corrected."""
        if row is guest_commands.guest_device or report.ticket in self:
            return
        known = report.ok and row in (guest_commands.guest_power, guest_commands.guest_reboot)
        target = _TARGETS.get(report.result.get("power_state")) if known else None
        with self._lock:
            for command, (server, _) in self._overtaken.items():
                if server == report.ticket.server:
                    self._overtaken[command] = (server, target)

    def correct(self, ticket: CommandId) -> None:
        """Undo the effect of an overtaken command that has ended. No other command of the server may be running."""
        with self._lock:
            server, target = self._overtaken.pop(ticket.id, (ticket.server, None))
        if target is None:
            return
        lifecycle = need(self._driver, Lifecycle)
        try:
            if _TARGETS.get(lifecycle.guest(ticket.host, server).power_state) == target:
                return
            LOG.warning("Command %s took effect after a hard reboot: server %s is %s again", ticket.id, server, target)
            if target in ("paused", "suspended"):
                lifecycle.power(ticket.host, server, "running", 0)
            lifecycle.power(ticket.host, server, target, 0)
        except Exception as error:
            LOG.error("The guest of server %s may not be %s: %s", server, target, error)
