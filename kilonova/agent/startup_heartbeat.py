"""Heartbeats of an agent whose start waits for its hypervisor or storage, so that its hosts do not count as down."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from kilonova.agent.persistent_state import FILE_NAME, AgentState
from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat
from kilonova.bus.interface import Bus
from kilonova.core import host_faults
from kilonova.core.concurrency import threads

LOG = logging.getLogger(__name__)


class StartupHeartbeat:
    """A thread that reports the hosts of the agent's previous run with a fault, until it is closed.

    Create it before the `Agent`, whose higher epoch makes the conductor reject a late heartbeat of this thread.

    interval: seconds between the heartbeats, and before the first, so that a normal start sends none.
    has_hosts: the agent has registered hosts before. If not, no heartbeat is sent.
    """

    def __init__(self, open_bus: Callable[[], Bus], directory: Path, interval: float) -> None:
        self._open_bus, self._interval, self._closed = open_bus, interval, threading.Event()
        beat = _build_heartbeat(directory)
        self.has_hosts = beat is not None
        if beat is not None:
            threads.start("agent-startup-heartbeat", partial(self._loop, beat))

    def close(self) -> None:
        """Send no further heartbeats."""
        self._closed.set()

    def _loop(self, beat: AgentHeartbeat) -> None:
        with ExitStack() as stack:
            bus: Bus | None = None
            while not self._closed.wait(self._interval):
                try:
                    bus = bus or stack.enter_context(closing(self._open_bus()))
                    bus.call(calls.agent_beat, beat)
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
        return AgentHeartbeat(agent, state.start_epoch(), len(hosts), silent=hosts, faults=faults)
