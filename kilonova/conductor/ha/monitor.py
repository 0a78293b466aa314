"""Watches the heartbeats of a cell's hosts, opens a recovery for each silent one, and starts attempts to fence it.

Every conductor of the cell does this. The recovery's row is the only shared state, so any of them can be killed.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from functools import partial
from typing import Final

from kilonova.clients.fencing import Fencing
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import modes, transitions
from kilonova.conductor.ha import metrics
from kilonova.conductor.ha.attempt import RECOVERED, RETURNED, SWITCHED_OFF, Attempt, Verdict
from kilonova.conductor.ha.failed_checks import FailedChecks, has_responded
from kilonova.conductor.ha.settings import MonitorSettings
from kilonova.conductor.ha.silence import Silence
from kilonova.core import clock, ids, lazy_imports
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.metrics import OFF, Meters
from kilonova.db.queries import host_recoveries, move_batches
from kilonova.db.queries.host_recoveries import ENDED, EVACUATING, INCOMPLETE, OPEN, PENDING, Event, Heartbeat, Recovery
from kilonova.sql.transient_errors import log_failure

with lazy_imports.postpone():
    from kilonova.compute.ha import leftovers

LOG = logging.getLogger(__name__)

_LEASE_INTERVALS: Final = 5
_IDLE_INTERVALS: Final = 5  # between readings while no host has a mode
_MAX_ATTEMPTS: Final = 32
_MIN_CHECKS: Final = 3  # in `service_down_time`, of a host that has stopped responding


class HostMonitor:
    """A conductor's thread that detects the failed hosts of one cell."""

    def __init__(
        self, api: ApiContext, cell: str, fencing: Fencing, settings: MonitorSettings, meters: Meters = OFF
    ) -> None:
        self._api, self._cell, self._fencing, self._settings, self._meters = api, cell, fencing, settings, meters
        self._database = api.cells.database(cell)
        self._silence, self._failed_checks = Silence(settings), FailedChecks()
        self._started_at, self._idle_until = clock.monotonic(), float("-inf")
        self._attempts: dict[str, Attempt] = {}  # by recovery
        self._review_at = float("-inf")  # infinite while a review runs
        for result in ("off", "failed"):  # so that the first attempt shows as an increase
            meters.record(metrics.FENCE_ATTEMPTS, 0, result)
        self.periodic = PeriodicTasks([Task("host-monitor", settings.interval, self.check)], log_failure)

    def check(self) -> None:
        """Read the heartbeats once, and advance each recovery whose host is not fenced yet."""
        if clock.monotonic() < self._idle_until:
            return
        try:
            self._check()
        except Exception:
            self._silence = Silence(self._settings)  # heartbeats may have been lost for the same reason
            raise

    def _check(self) -> None:
        all_modes = modes.load(self._api.cells.api)
        with self._database.read() as connection:
            current = host_recoveries.list_current(connection)  # first, so that no heartbeat is older than these
            is_used = bool(all_modes.hosts or current)
            self._silence = self._silence.advance(host_recoveries.list_heartbeats(connection) if is_used else ())
        if not is_used:
            self._idle_until = clock.monotonic() + _IDLE_INTERVALS * self._settings.interval
        self._measure(current, all_modes)
        self._start_review([recovery for recovery in current if recovery.status == INCOMPLETE])
        handled = {recovery.host for recovery in current if self._is_about_this_silence(recovery)}
        for host, heartbeat in self._silence.heartbeats.items():
            if host not in handled and self._silence.is_silent(host) and all_modes.get(host).mode != modes.OFF:
                current += self._open(heartbeat)
        pending = [recovery for recovery in current if recovery.status in PENDING]
        self._failed_checks.advance(
            each for each in pending if self._silence.is_silent(each.host) and not self._is_early
        )
        for recovery in sorted(pending, key=lambda each: each.attempted_at or datetime.min):  # attempts are limited
            self._advance(recovery, all_modes)

    def _is_about_this_silence(self, recovery: Recovery) -> bool:
        heartbeat = self._silence.heartbeats.get(recovery.host)
        return recovery.status in OPEN or (heartbeat is not None and heartbeat.time == recovery.last_heartbeat)

    def _measure(self, current: Sequence[Recovery], all_modes: modes.Modes) -> None:
        counts, waiting = Counter(recovery.status for recovery in current), 0
        for status in (*OPEN, *ENDED):
            self._meters.record(metrics.RECOVERIES, counts[status], status)
        for recovery in current:
            if recovery.status in (EVACUATING, INCOMPLETE) and self._is_about_this_silence(recovery):
                with self._database.read() as connection:
                    waiting += sum(one.awaits_room for one in move_batches.list_members(connection, recovery.batch))
        self._meters.record(metrics.WAITING_SERVERS, waiting)
        self._meters.record(metrics.PAUSED, all_modes.paused)

    def _start_review(self, incomplete: Sequence[Recovery]) -> None:
        """Look at incomplete recoveries in another thread, because the scheduler may take long to reply."""
        if incomplete and clock.monotonic() >= self._review_at:
            self._review_at = float("inf")
            try:
                runtime.start("leftovers", partial(self._review, incomplete))
            except RuntimeError:
                self._review_at = float("-inf")
                raise

    def _review(self, incomplete: Sequence[Recovery]) -> None:
        try:
            for recovery in incomplete:
                try:
                    leftovers.review(self._api, self._cell, recovery)
                except Exception as error:
                    log_failure(LOG, error, "The servers left on host %s could not be reviewed", recovery.host)
        finally:
            self._review_at = clock.monotonic() + self._api.settings.recovery_retry_interval

    @property
    def _is_early(self) -> bool:
        return clock.monotonic() - self._started_at < self._settings.startup_delay

    def _awaits_failures(self, recovery: Recovery) -> bool:
        return has_responded(recovery) and self._failed_checks.get_duration(recovery) < self._settings.down_time

    def _get_retry_interval(self, recovery: Recovery) -> float:
        interval = self._api.settings.recovery_retry_interval
        is_counting = recovery.responds is False and self._awaits_failures(recovery)
        return min(interval, self._settings.down_time / _MIN_CHECKS) if is_counting else interval

    def _open(self, heartbeat: Heartbeat) -> list[Recovery]:
        event = Event(
            clock.utcnow(), "suspected", f"The host has sent no heartbeat for {self._settings.down_time:g} seconds."
        )
        recovery = Recovery(ids.new_uuid(), heartbeat.host, heartbeat.time, heartbeat.epoch, event.status, (event,))
        if not host_recoveries.insert(self._database, recovery):
            return []
        transitions.announce(self._api, recovery, event)
        return [recovery]

    def _advance(self, recovery: Recovery, all_modes: modes.Modes) -> None:
        attempt, heartbeat = self._attempts.get(recovery.uuid), self._silence.heartbeats.get(recovery.host)
        idle_s = (
            abs((clock.utcnow() - recovery.attempted_at).total_seconds()) if recovery.attempted_at else float("inf")
        )
        if attempt is not None:
            if attempt.recovery.owner == recovery.owner:
                self._change(recovery, owner=recovery.owner)
        elif recovery.owner is not None and idle_s < _LEASE_INTERVALS * self._settings.interval:
            return
        elif heartbeat is None:
            self._change(recovery, ("cancelled", "The host was deleted, or has no agent."))
        elif recovery.ordered:
            self._advance_ordered(recovery, idle_s)
        elif heartbeat.time != recovery.last_heartbeat:
            self._change(recovery, RETURNED)
        elif all_modes.get(recovery.host).mode == modes.OFF:
            self._change(recovery, SWITCHED_OFF)
        elif self._silence.is_silent(recovery.host):
            is_due = recovery.owner is not None or idle_s >= self._get_retry_interval(recovery)
            if is_due and (not self._is_early or recovery.status == "suspected"):  # else it is left to older conductors
                self._start_attempt(recovery, is_early=self._is_early)

    def _advance_ordered(self, recovery: Recovery, idle_s: float) -> None:
        with self._database.read() as connection:
            has_fault = host_recoveries.get_fault(connection, recovery.host) is not None
        if not has_fault:
            self._change(recovery, RECOVERED)
        elif recovery.owner is not None or idle_s >= self._api.settings.recovery_retry_interval:
            self._start_attempt(recovery, is_early=False)

    def _change(self, seen: Recovery, verdict: Verdict | None = None, *, owner: str | None = None) -> Recovery | None:
        """Store a verdict, or take or renew the lease for `owner`. Returns None if the recovery has changed."""
        with self._database.write() as connection:
            if host_recoveries.lock(connection, seen.uuid) != seen:
                return None
            if verdict is not None:
                return transitions.set_status(connection, self._api, seen, *verdict, owner=None, attempted_at=None)
            return host_recoveries.update(connection, seen, owner=owner, attempted_at=clock.utcnow())

    def _start_attempt(self, recovery: Recovery, *, is_early: bool) -> None:
        if len(self._attempts) < _MAX_ATTEMPTS and (claimed := self._change(recovery, owner=ids.new_uuid())):
            waits = self._awaits_failures(claimed)
            attempt = Attempt(
                self._api, self._cell, self._fencing, self._meters, lambda: self._silence, claimed, is_early, waits
            )
            self._attempts[recovery.uuid] = attempt
            try:
                runtime.start("fencing", partial(self._run_attempt, attempt))
            except RuntimeError:
                del self._attempts[recovery.uuid]
                raise

    def _run_attempt(self, attempt: Attempt) -> None:
        try:
            attempt.run()
        except Exception as error:
            log_failure(LOG, error, "The attempt to fence host %s failed, and is repeated", attempt.recovery.host)
        finally:
            del self._attempts[attempt.recovery.uuid]
