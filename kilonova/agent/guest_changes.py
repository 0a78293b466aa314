"""Tells the conductor of guests that changed by themselves, until their servers have followed.

The conductor first answers with the version of the server's row. The guest is read again after that, and the row is
written only if it still has this version. So a report that is late never overwrites what a workflow has done since.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Final

from kilonova.bus import calls
from kilonova.bus.bus import Bus
from kilonova.bus.calls import GuestChanged
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, GuestNotFound, GuestState, HypervisorSilent, Lifecycle, need

LOG = logging.getLogger(__name__)

_AGAIN_AFTER: Final = 1.0  # seconds


class GuestChanges:
    """Safe from any thread. wake: has `send` called soon."""

    def __init__(self, bus: Bus, driver: Driver, wake: Callable[[], object]) -> None:
        self._bus, self._driver, self._wake = bus, driver, wake
        self._lock = threading.Lock()
        self._reasons: dict[tuple[str, str], str] = {}  # by host and server

    def changed(self, host: str, guest: GuestState, reason: str) -> None:
        """For `Watch.watch`."""
        LOG.info("Guest %s on %s has changed by itself: %s", guest.server, host, reason)
        with self._lock:
            self._reasons[host, guest.server] = reason
        self._wake()

    def send(self) -> float | None:
        """Tell of all changes. Returns the seconds until the next try if a server is busy or nobody answers."""
        with self._lock:
            waiting, self._reasons = self._reasons, {}
        try:
            for (host, server), reason in list(waiting.items()):
                if self._settle(host, server, reason):
                    del waiting[host, server]
        except KilonovaError as error:
            LOG.warning("The changes of %s guests are told later: %s", len(waiting), error.text)
        finally:
            with self._lock:
                self._reasons = waiting | self._reasons
        return _AGAIN_AFTER if waiting else None

    def _settle(self, host: str, server: str, reason: str) -> bool:
        def tell(version: int | None) -> calls.Followed:
            now = need(self._driver, Lifecycle).guest(host, server).power_state
            return self._bus.call(calls.follow_guest, GuestChanged(server, host, now, reason, version))

        try:
            answer = tell(None)
            return (answer if answer.version is None else tell(answer.version)).settled
        except GuestNotFound:
            return True
        except HypervisorSilent:
            return False
