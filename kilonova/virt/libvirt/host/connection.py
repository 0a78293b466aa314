"""The connection to a libvirt daemon, opened on demand and reopened after the daemon dies or hangs.

libvirt's keepalive closes the connection to an unresponsive daemon, which aborts pending calls. libvirt has no timeout
for opening a connection, so that runs in a separate thread.

libvirtd serves five calls of a connection at a time. So each driver call leases a connection of its own, and calls that
hang do not hold up the others.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any, Final

from kilonova.core import clock
from kilonova.core.concurrency import threads
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host.python_binding import libvirt

LOG = logging.getLogger(__name__)

_KEEPALIVES: Final = 3  # that may go unanswered
_MAX_LEASED: Final = 32  # connections; further calls share them
_MAX_IDLE: Final = 4
_starting = threading.Lock()


class Connection:
    """A thread-safe, reconnecting connection to a libvirt daemon.

    patience: seconds without a response after which the daemon counts as hung.
    stall_seconds: how long a caller that has an alternative waits for a response.
    log_level: of the line that reports each successful connection.
    """

    def __init__(self, uri: str, patience: int = 20, log_level: int = logging.INFO) -> None:
        self.uri, self.patience, self._log_level = uri, patience, log_level
        self.stall_seconds = patience / 4
        self._lock = threading.Lock()
        self._connection: Any = None
        self._openers: list[threading.Thread] = []  # the attempts to connect that have not ended, oldest first
        self._deadline = self._retry_at = 0.0
        self.failure = ""  # why the last attempt to connect has failed
        self._users: dict[Connection, int] = {}  # the number of leases of each further connection
        self._thread = threading.local()  # attribute `leased`

    def get(self) -> Any:
        """Return a live `virConnect`. Raises HypervisorUnreachable, at once if the daemon is known to hang."""
        shared = self._get_shared()
        if (leased := getattr(self._thread, "leased", None)) is not None:
            with suppress(HypervisorUnreachable):  # the daemon may accept no more clients
                return leased.get()
        return shared

    @contextmanager
    def lease(self) -> Iterator[None]:
        """Let `get` return a connection that no other thread uses, in this thread and during the block."""
        if getattr(self._thread, "leased", None) is not None:
            yield
            return
        with self._lock:
            if all(self._users.values()) and len(self._users) < _MAX_LEASED:
                self._users[Connection(self.uri, self.patience, logging.DEBUG)] = 0
            leased = self._thread.leased = min(self._users, key=self._users.__getitem__)
            self._users[leased] += 1
        try:
            yield
        finally:
            self._thread.leased = None
            with self._lock:
                self._users[leased] -= 1
            self._drop_idle(keep=_MAX_IDLE if self._connection is not None else 0)

    def _drop_idle(self, keep: int) -> None:
        with self._lock:
            idle = [each for each, users in self._users.items() if not users][keep:]
            for each in idle:
                del self._users[each]
        for each in idle:  # without the lock, because closing waits for the daemon
            each.close()

    def _get_shared(self) -> Any:
        with self._lock:
            if self._connection is not None and self._connection.isAlive():
                return self._connection
            is_opening = bool(self._openers) and self._openers[-1].is_alive()
            # libvirt's keepalive begins only after the handshake, and a thread cannot be ended. So attempts that hang
            # are replaced at growing intervals.
            if not is_opening or clock.monotonic() >= self._retry_at:
                with _starting:
                    _start_event_loop()
                self._connection, self._deadline = None, clock.monotonic() + self.patience / 2
                hung = [thread for thread in self._openers if thread.is_alive()]
                self._retry_at = clock.monotonic() + self.patience * 2 ** len(hung)
                self._openers = [*hung, threads.start("libvirt-connect", self._connect)]
            opener = self._openers[-1]
        opener.join(max(0.0, self._deadline - clock.monotonic()))
        if (opened := self._connection) is None:
            raise HypervisorUnreachable
        return opened

    def open_separate(self) -> Any:
        """Return another `virConnect` to the daemon, which closes once it is unused. Raises HypervisorUnreachable."""
        return Connection(self.uri, self.patience, logging.DEBUG).get()

    def close(self) -> None:
        """Release the connection. libvirt closes it when the pending calls have ended."""
        with self._lock:
            self._connection = None
        self._drop_idle(keep=0)

    def _connect(self) -> None:
        try:
            opened = open_uri(self.uri)
        except libvirt.libvirtError as error:
            if self.failure != str(error):
                LOG.warning("libvirt cannot be reached at %s: %s", self.uri, error)
            self.failure = str(error)
            return
        with suppress(libvirt.libvirtError):  # not supported by drivers that need no daemon
            opened.setKeepAlive(max(1, self.patience // (_KEEPALIVES + 1)), _KEEPALIVES)
        LOG.log(self._log_level, "Connected to libvirt at %s", self.uri)
        self._connection, self.failure = opened, ""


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
