"""The connection to one libvirt daemon. It is opened on demand, and again after the daemon has died or hung.

libvirt's keepalive messages close the connection to a daemon that has stopped answering, which ends the calls that wait
for it. Opening has no time limit in libvirt, so it runs in a thread of its own.
"""

from __future__ import annotations

import logging
import threading
from contextlib import suppress
from functools import cache
from typing import Any, Final

from kilonova.core import clock
from kilonova.core.concurrency import threads
from kilonova.virt.driver import HypervisorSilent
from kilonova.virt.libvirt.host.binding import libvirt

LOG = logging.getLogger(__name__)

_KEEPALIVES: Final = 3  # that may go unanswered
_starting = threading.Lock()


class Connection:
    """Safe from any thread. patience: seconds of silence after which the daemon counts as hung."""

    def __init__(self, uri: str, patience: int = 20) -> None:
        self.uri, self._patience = uri, patience
        self._lock = threading.Lock()
        self._open: Any = None
        self._opener: threading.Thread | None = None
        self._deadline = 0.0
        self._failure = ""

    def get(self) -> Any:
        """Return a `virConnect` that is alive. Raises HypervisorSilent, at once if the daemon is known to hang."""
        with self._lock:
            if self._open is not None and self._open.isAlive():
                return self._open
            if self._opener is None or not self._opener.is_alive():
                with _starting:
                    _start_event_loop()
                self._open, self._deadline = None, clock.monotonic() + self._patience / 2
                self._opener = threads.start("libvirt-connect", self._connect)
            opener = self._opener
        opener.join(max(0.0, self._deadline - clock.monotonic()))
        if (opened := self._open) is None:
            raise HypervisorSilent
        return opened

    def close(self) -> None:
        """Let go of the connection. libvirt closes it when the calls that use it have ended."""
        with self._lock:
            self._open = None

    def _connect(self) -> None:
        try:
            opened = libvirt.open(self.uri)
        except libvirt.libvirtError as error:
            if self._failure != str(error):
                LOG.warning("libvirt cannot be reached at %s: %s", self.uri, error)
            self._failure = str(error)
            return
        with suppress(libvirt.libvirtError):  # not supported by drivers that need no daemon
            opened.setKeepAlive(max(1, self._patience // (_KEEPALIVES + 1)), _KEEPALIVES)
        LOG.info("Connected to libvirt at %s", self.uri)
        self._open, self._failure = opened, ""


@cache
def _start_event_loop() -> None:
    """libvirt has one event loop for each process. It delivers events and sends the keepalive messages."""

    def loop() -> None:
        while True:
            libvirt.virEventRunDefaultImpl()

    libvirt.virEventRegisterDefaultImpl()
    threads.start("libvirt-events", loop)
