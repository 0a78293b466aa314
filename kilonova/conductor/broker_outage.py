"""Keeps a cell's hosts up while the broker or the database loses their heartbeats, and while they reconnect.

If no agent of the cell sends a heartbeat, the conductor sends one itself, as an agent that does not exist. A reply
shows that the agents are at fault. Without a reply they are presumed up, in the database, so that all processes agree.
After an outage of the database, that is done as soon as it accepts the write.
"""

from __future__ import annotations

import logging
import threading
from contextlib import suppress
from typing import Final

from kilonova.bus import calls
from kilonova.bus.interface import Bus
from kilonova.core import clock
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.keyed_pool import KeyedPool
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.errors import Unavailable
from kilonova.db.queries import agent_liveness
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_CHECKS_PER_DOWN_TIME: Final = 6
_RETRY_SECONDS: Final = 1.0
_PROBE: Final = calls.AgentHeartbeat("", 0, 0)


class BrokerOutageMonitor:
    """A conductor's thread that detects broker outages.

    down_time: seconds without a heartbeat after which a host is down.
    grace_period: the most seconds by which an outage extends that time.
    """

    def __init__(self, cell: Database, bus: Bus, down_time: float, grace_period: float) -> None:
        self._cell, self._bus, self._down_time, self._grace_period = cell, bus, down_time, grace_period
        self._missing = 0  # agents that were presumed up at the last check
        self._probe = KeyedPool("broker-probe", 1)
        self._replied = threading.Event()
        self._interval = down_time / _CHECKS_PER_DOWN_TIME
        self._succeeded_at = clock.monotonic()  # the start of the last check that the database has served
        self._failed_at: float | None = None  # the end of the first one since then
        self.periodic = PeriodicTasks([Task("broker-outage", self._interval, self.check, adaptive=True)], log_failure)

    def check(self) -> float | None:
        """Presume agents up if an outage calls for it. Returns a short pause while the database is unreachable."""
        now = clock.monotonic()
        try:
            if self._failed_at is not None:
                began, by = now - self._succeeded_at, now - self._failed_at
                agent_liveness.presume_up_after_outage(self._cell, self._down_time, self._grace_period, began, by)
            self._check_broker()
        except Exception as error:
            if not is_unreachable(error):
                raise
            self._failed_at = clock.monotonic() if self._failed_at is None else self._failed_at
            return min(self._interval, _RETRY_SECONDS)
        self._succeeded_at, self._failed_at = now, None
        return None

    def _check_broker(self) -> None:
        """Presume agents up during an outage, and afterwards for as long as more of them return."""
        outage = self._are_all_silent() and not self._is_broker_delivering()
        if outage:
            agent_liveness.presume_up(self._cell, self._down_time, self._grace_period)
        elif not self._missing:
            return
        before, self._missing = self._missing, agent_liveness.count_presumed_up(self._cell, self._down_time)
        if self._missing and not before:
            LOG.warning("The broker delivers no heartbeats: %s agents are presumed up", self._missing)
        elif before and not self._missing:
            LOG.warning("No agents are presumed up any longer: they have sent a heartbeat, or are down")
        if not outage and 0 < self._missing < before:
            agent_liveness.presume_up(self._cell, self._down_time, self._grace_period, only_again=True)

    def _are_all_silent(self) -> bool:
        latest = agent_liveness.get_latest_heartbeat(self._cell)
        return latest is not None and self._interval < clock.age(latest) <= self._grace_period

    def _is_broker_delivering(self) -> bool:
        if not self._probe:  # a call blocks until the broker is reachable
            self._replied.clear()
            self._probe.submit(None, self._send_probe)
        return runtime.get().wait(self._replied, self._interval / 2)

    def _send_probe(self) -> None:
        with suppress(Unavailable):
            self._bus.call(calls.agent_beat, _PROBE)
            self._replied.set()
