"""Reports to the conductor when a guest changes its power state by itself, retrying until that is recorded.

A report takes two calls. The first gets the version of the server's database row. The agent then reads the guest's
state again, and sends it with that version. The conductor stores the state only if the row is unchanged. So a late
report never overwrites a workflow's newer change.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Final

from kilonova.bus import calls
from kilonova.bus.calls import GuestChanged
from kilonova.bus.interface import Bus
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, GuestNotFound, GuestState, HypervisorUnreachable, Lifecycle, need

LOG = logging.getLogger(__name__)

_RETRY_INTERVAL: Final = 1.0  # seconds


class PowerStateReporter:
    """A thread-safe queue of guest power state changes to report. wake: schedules a call of `send`."""

    def __init__(self, bus: Bus, driver: Driver, wake: Callable[[], object]) -> None:
        self._bus, self._driver, self._wake = bus, driver, wake
        self._lock = threading.Lock()
        self._reasons: dict[tuple[str, str], str] = {}  # by host and server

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
        with self._lock:
            waiting, self._reasons = self._reasons, {}
        try:
            for (host, server), reason in list(waiting.items()):
                if self._report(host, server, reason):
                    del waiting[host, server]
        except KilonovaError as error:
            LOG.warning("Failed to report the changes of %s guests; will retry: %s", len(waiting), error.text)
        finally:
            with self._lock:
                self._reasons = waiting | self._reasons
        return _RETRY_INTERVAL if waiting else None

    def _report(self, host: str, server: str, reason: str) -> bool:
        def report(version: int | None) -> calls.GuestChangedReply:
            now = need(self._driver, Lifecycle).guest(host, server).power_state
            return self._bus.call(calls.follow_guest, GuestChanged(server, host, now, reason, version))

        try:
            response = report(None)
            return (response if response.version is None else report(response.version)).settled
        except GuestNotFound:
            return True
        except HypervisorUnreachable:
            return False
