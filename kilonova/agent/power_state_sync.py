"""Reports to the conductor when a guest changes its power state by itself, retrying until that is recorded.

A report takes two calls. The first gets the version of the server's database row. The agent then reads the guest's
state again, and sends it with that version. The conductor stores the state only if the row is unchanged. So a late
report never overwrites a workflow's newer change. Unless the driver is `quick`, each guest has its own thread.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import partial
from typing import Final

from kilonova.bus import calls
from kilonova.bus.calls import GuestChanged
from kilonova.bus.interface import Bus
from kilonova.core import states
from kilonova.core.concurrency.keyed_pool import KeyedPool
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.virt.driver import Driver, GuestNotFound, GuestState, HypervisorUnreachable, Lifecycle, need

LOG = logging.getLogger(__name__)

_RETRY_INTERVAL: Final = 1.0  # seconds
_THREADS: Final = 32


def get_reported_state(guest: GuestState) -> int:
    """Return the power state that conductors learn of a guest. To its hypervisor, one that has died is just off."""
    return states.CRASHED if guest.died and guest.power_state == states.SHUTDOWN else guest.power_state


class PowerStateReporter:
    """A thread-safe queue of guest power state changes to report. wake: schedules a call of `send`."""

    def __init__(self, bus: Bus, driver: Driver, wake: Callable[[], object]) -> None:
        self._bus, self._driver, self._wake = bus, driver, wake
        self._lock = threading.Lock()
        self._reasons: dict[tuple[str, str], str] = {}  # by host and server
        self._reporting = KeyedPool("agent-changes", 0 if driver.quick else _THREADS, service="agent")
        self._is_conductor_down = False  # in this round

    def on_change(self, host: str, guest: GuestState, reason: str) -> None:
        """Queue a guest's power state change. This is the callback for `Watch.watch`."""
        LOG.info("Guest %s on %s has changed by itself: %s", guest.server, host, reason)
        with self._lock:
            self._reasons[host, guest.server] = reason
        self._wake()

    def send(self) -> float | None:
        """Report queued power state changes to the conductor. Return the seconds until a retry, or None if done.

        A change remains queued if its server is busy, or the conductor or hypervisor is unreachable.
        """
        self._is_conductor_down = False
        with self._lock:
            waiting = list(self._reasons)
        for key in waiting:
            self._reporting.submit(key, partial(self._send_one, *key))
        return _RETRY_INTERVAL if self._reporting or self._reasons else None

    def close(self) -> None:
        """End the threads."""
        self._reporting.close()

    def _send_one(self, host: str, server: str) -> None:
        with self._lock:
            reason = None if self._is_conductor_down else self._reasons.pop((host, server), None)
        if reason is None:
            return
        is_settled = False
        try:
            is_settled = self._report(host, server, reason)
        except KilonovaError as error:
            LOG.warning("Failed to report the change of guest %s; will retry: %s", server, error.text)
            self._is_conductor_down |= isinstance(error, Unavailable)
        finally:
            if not is_settled:
                with self._lock:
                    self._reasons.setdefault((host, server), reason)

    def _report(self, host: str, server: str, reason: str) -> bool:
        def report(version: int | None) -> calls.GuestChangedReply:
            now = get_reported_state(need(self._driver, Lifecycle).guest(host, server))
            return self._bus.call(calls.follow_guest, GuestChanged(server, host, now, reason, version))

        try:
            response = report(None)
            return (response if response.version is None else report(response.version)).settled
        except GuestNotFound:
            return True
        except HypervisorUnreachable:
            return False
