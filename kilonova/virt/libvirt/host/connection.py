"""The connection to a libvirt daemon, opened on demand and reopened after the daemon dies or hangs.

libvirt's keepalive closes the connection to an unresponsive daemon, which aborts pending calls. libvirt has no timeout
for opening a connection, so that runs in a separate thread.
"""

from __future__ import annotations

import logging
import threading
from contextlib import suppress
from functools import cache
from typing import Any, Final

from kilonova.core import clock
from kilonova.core.concurrency import threads
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host.python_binding import libvirt

LOG = logging.getLogger(__name__)

_KEEPALIVES: Final = 3  # that may go unanswered
_starting = threading.Lock()


class Connection:
    """A thread-safe, reconnecting connection to a libvirt daemon.

    patience: seconds without a response after which the daemon counts as hung.
    log_level: of the line that reports each successful connection.
    """

    def __init__(self, uri: str, patience: int = 20, log_level: int = logging.INFO) -> None:
        self.uri, self._timeout, self._log_level = uri, patience, log_level
        self._lock = threading.Lock()
        self._connection: Any = None
        self._opener: threading.Thread | None = None
        self._deadline = 0.0
        self._failure = ""

    def get(self) -> Any:
        """Return a live `virConnect`. Raises HypervisorUnreachable, at once if the daemon is known to hang."""
        with self._lock:
            if self._connection is not None and self._connection.isAlive():
                return self._connection
            if self._opener is None or not self._opener.is_alive():
                with _starting:
                    _start_event_loop()
                self._connection, self._deadline = None, clock.monotonic() + self._timeout / 2
                self._opener = threads.start("libvirt-connect", self._connect)
            opener = self._opener
        opener.join(max(0.0, self._deadline - clock.monotonic()))
        if (opened := self._connection) is None:
            raise HypervisorUnreachable
        return opened

    def open_separate(self) -> Any:
        """Return another `virConnect` to the daemon, which closes once it is unused. Raises HypervisorUnreachable."""
        return Connection(self.uri, self._timeout, logging.DEBUG).get()

    def close(self) -> None:
        """Release the connection. libvirt closes it when the pending calls have ended."""
        with self._lock:
            self._connection = None

    def _connect(self) -> None:
        try:
            opened = open_uri(self.uri)
        except libvirt.libvirtError as error:
            if self._failure != str(error):
                LOG.warning("libvirt cannot be reached at %s: %s", self.uri, error)
            self._failure = str(error)
            return
        with suppress(libvirt.libvirtError):  # not supported by drivers that need no daemon
            opened.setKeepAlive(max(1, self._timeout // (_KEEPALIVES + 1)), _KEEPALIVES)
        LOG.log(self._log_level, "Connected to libvirt at %s", self.uri)
        self._connection, self._failure = opened, ""


def open_uri(uri: str) -> Any:
    """Open a connection. For SASL, libvirt takes the credentials from its auth.conf, and asks only for missing ones."""

    def ask(missing: list[Any], _data: None) -> int:
        return -1 if missing else 0

    names = ("AUTHNAME", "ECHOPROMPT", "REALM", "PASSPHRASE", "NOECHOPROMPT", "EXTERNAL")
    return libvirt.openAuth(uri, [[getattr(libvirt, f"VIR_CRED_{name}") for name in names], ask, None], 0)


@cache
def _start_event_loop() -> None:
    """Start libvirt's process-wide event loop, which delivers events and sends keepalive messages."""

    def loop() -> None:
        while True:
            libvirt.virEventRunDefaultImpl()

    libvirt.virEventRegisterDefaultImpl()
    threads.start("libvirt-events", loop)
