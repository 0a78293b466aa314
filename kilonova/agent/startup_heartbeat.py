"""Heartbeats of an agent whose start waits for its hypervisor or storage, so that its hosts do not count as down."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from kilonova.agent.persistent_state import FILE_NAME, AgentState
from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat
from kilonova.bus.interface import Bus
from kilonova.core import host_faults
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_TASK = "agent-startup-heartbeat"


class StartupHeartbeat:
    """A thread that reports the hosts of the agent's previous run with a fault, until it is closed.

    Create it before the `Agent`, whose higher epoch makes the conductor reject a late heartbeat of this thread.

    interval: seconds between the heartbeats, and before the first, so that a normal start sends none.
    has_hosts: the agent has registered hosts before. If not, no heartbeat is sent.
    """

    def __init__(self, open_bus: Callable[[], Bus], directory: Path, interval: float) -> None:
        self._open_bus, self._beat = open_bus, _build_heartbeat(directory)
        self._bus: Bus | None = None
        self._periodic = PeriodicTasks([Task(_TASK, interval, self._send)], log_failure)
        self.has_hosts = self._beat is not None
        if self.has_hosts:
            self._periodic.start()

    def close(self) -> None:
        """Send no further heartbeats. The thread closes the bus, because it may be waiting for a reply."""
        self._beat = None
        self._periodic.run_soon(_TASK)

    def _send(self) -> None:
        if (beat := self._beat) is None:
            self._periodic.stop(0)
            if self._bus:
                self._bus.close()
            return
        try:
            self._bus = self._bus or self._open_bus()
            self._bus.call(calls.agent_beat, beat)
        except Exception as error:  # the start itself reports a wrong configuration or a broker that is down
            LOG.debug("A heartbeat during the start failed: %s", error)


def _build_heartbeat(directory: Path) -> AgentHeartbeat | None:
    if not (directory / FILE_NAME).exists():  # its absence marks the first start on a host of Nova
        return None
    with closing(AgentState(directory)) as state:
        agent, hosts = state.get_value("agent_id"), tuple(sorted(state.get_fingerprints("report")))
        if agent is None or not hosts:
            return None
        faults = dict.fromkeys(hosts, host_faults.STARTING)
        epoch, stored = state.start_epoch(), state.get_stored_beat()
        return AgentHeartbeat(agent, epoch, len(hosts), silent=hosts, faults=faults, number=stored, stored=stored)
