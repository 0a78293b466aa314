"""Sends an agent's heartbeats, and waits for nothing but the conductor's reply.

A missing heartbeat can get a host fenced. So this code calls no driver, opens no file, and takes no lock under which
another thread does. It does not even log, because a log file can hang: other threads write its lines, and act on the
replies.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import partial
from typing import Final

from kilonova.agent.evacuated_guests import EvacuatedGuests
from kilonova.agent.record_checks import RecordChecks
from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat, HeartbeatReply
from kilonova.bus.interface import Bus
from kilonova.core import clock, host_faults
from kilonova.core.clock_skew import ClockSkewMonitor
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Unavailable
from kilonova.core.humanize import format_list
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

RETRY_DELAYS: Final = (0.1, 0.2, 0.5, 1.0, 2.0, 5.0)  # seconds between tries to reach a conductor at start
_DISABLED_POLL_INTERVAL: Final = 60.0  # seconds: how long a lost `refresh_hosts` may leave a disabled trait wrong
_MAX_LATENCY: Final = 1.0  # seconds: a slower response is too imprecise to measure clock skew
_KEPT_LOG_CALLS: Final = 100


@dataclass(frozen=True, slots=True)
class HeartbeatHooks:
    """The parts of the agent that a heartbeat uses. All but `on_superseded` only use memory.

    wake: schedules the periodic task with that name.
    """

    hosts: tuple[str, ...]
    list_in_flight: Callable[[], tuple[str, ...]]
    get_faults: Callable[[], Mapping[str, str]]
    wake: Callable[[str], object]
    on_superseded: Callable[[], object]


@dataclass(frozen=True, slots=True)
class Replies:
    """The conductor's replies since `Heartbeat.take_replies` was last called.

    unknown: it lacks records of the agent's hosts.
    disabled: the disabled hosts, if it was asked for them.
    """

    unknown: bool = False
    disabled: tuple[str, ...] | None = None


class Heartbeat:
    """The heartbeat of an agent process. One thread calls `send`; the other methods are for any thread."""

    def __init__(
        self, agent: str, epoch: int, bus: Bus, evacuated: EvacuatedGuests, records: RecordChecks, hooks: HeartbeatHooks
    ) -> None:
        self._records = records
        self._agent, self._epoch, self._bus, self._evacuated, self._hooks = agent, epoch, bus, evacuated, hooks
        self._lock = threading.Lock()
        self._replies: Replies | None = None
        self._is_first, self._is_outdated, self._failures = True, False, 0
        self._ask_at = self.acknowledged_at = clock.monotonic()
        self._faults: Mapping[str, str] = {}  # as last sent
        self._skew = ClockSkewMonitor("this host", "the control plane's")
        self._log_calls = deque[Callable[[], object]](maxlen=_KEPT_LOG_CALLS)

    def send(self) -> float | None:
        """Send a heartbeat. Returns a short retry delay while the conductor is unreachable at startup."""
        try:
            self._send()
        except Conflict as error:
            LOG.error("The agent %s takes no more commands: %s", self._agent, error.text)
            self._hooks.on_superseded()
        except Unavailable as error:
            self._failures += 1
            if self._failures == 1:
                self._log_later(LOG.warning, "The agent %s cannot report: %s", self._agent, error.text)
            return RETRY_DELAYS[min(self._failures, len(RETRY_DELAYS)) - 1] if self._is_first else None
        except Exception as error:
            self._failures += 1
            self._log_later(log_failure, LOG, error, "The heartbeat failed")
        else:
            self._failures = 0
        return None

    def ask_soon(self) -> None:
        """Have a heartbeat sent at once that asks for the disabled hosts and the evacuated servers."""
        with self._lock:
            self._ask_at = clock.monotonic()
        self._hooks.wake("beat")

    def forget_disabled(self) -> None:
        """Drop the lists of disabled hosts that were asked for until now, because a report has got a newer one."""
        with self._lock:
            self._is_outdated = True
            if self._replies is not None and self._replies.disabled is not None:
                self._replies, self._ask_at = Replies(self._replies.unknown), clock.monotonic()

    def take_replies(self) -> Replies | None:
        """Return the replies since the last call; None if no heartbeat was acknowledged meanwhile."""
        with self._lock:
            replies, self._replies = self._replies, None
        return replies

    def write_log(self) -> None:
        """Write the log lines of the heartbeats."""
        while self._log_calls:
            self._log_calls.popleft()()

    def _send(self) -> None:
        hooks, awaited = self._hooks, self._evacuated.is_awaited
        faults, before = hooks.get_faults(), self._faults
        self._note_faults(faults)
        with self._lock:
            ask = bool(awaited or faults or before or self._failures or clock.monotonic() >= self._ask_at)
            self._is_outdated = False
            if ask:  # after a failure, the next heartbeat asks anyway
                self._ask_at = clock.monotonic() + _DISABLED_POLL_INTERVAL
        silent, in_hand = tuple(sorted(faults)) if ask else None, hooks.list_in_flight()
        names = hooks.hosts if self._is_first else None
        self._evacuated.begin_heartbeat()
        is_resumed, beat = awaited or self._records.is_awaited, self._records.begin_heartbeat()
        state = len(hooks.hosts), in_hand, ask, self._is_first, silent, dict(faults), names
        reply = self._call(AgentHeartbeat(self._agent, self._epoch, *state, *beat))
        self._records.update(beat, reply)
        self._is_first, self.acknowledged_at = False, clock.monotonic()
        if reply.outdated:  # it names no evacuated servers, so the next heartbeat asks again
            self._ask_at = clock.monotonic()
        elif ask or reply.evacuated:
            self._evacuated.update(reply.evacuated)
        self._keep(reply, ask=ask)
        if reply.evacuated:
            hooks.wake("evacuated")
        if is_resumed or self._records.is_awaited:
            hooks.wake("resume")
        hooks.wake("report")

    def _call(self, beat: AgentHeartbeat) -> HeartbeatReply:
        sent, before = clock.utcnow(), clock.monotonic()
        reply = self._bus.call(calls.agent_beat, beat)
        elapsed = clock.monotonic() - before
        if reply.time is not None and elapsed < _MAX_LATENCY:
            self._log_later(self._skew.record, sent + timedelta(seconds=elapsed / 2) - reply.time)
        return reply

    def _keep(self, reply: HeartbeatReply, *, ask: bool) -> None:
        with self._lock:
            earlier, disabled = self._replies or Replies(), None if self._is_outdated else reply.disabled
            if ask and disabled is None:
                self._ask_at = clock.monotonic()
            self._replies = Replies(
                earlier.unknown or reply.unknown, earlier.disabled if disabled is None else disabled
            )

    def _note_faults(self, faults: Mapping[str, str]) -> None:
        before, self._faults = self._faults, faults
        for fault in sorted(set(faults.values())):
            if hosts := [host for host, each in faults.items() if each == fault != before.get(host)]:
                self._log_later(
                    LOG.error, "No new servers go to %s: %s", format_list(hosts), host_faults.describe(fault)
                )
        if recovered := [host for host in before if host not in faults]:
            self._log_later(LOG.info, "The fault of %s has ended", format_list(recovered))

    def _log_later(self, function: Callable[..., object], *arguments: object) -> None:
        self._log_calls.append(partial(function, *arguments))
        self._hooks.wake("log")
