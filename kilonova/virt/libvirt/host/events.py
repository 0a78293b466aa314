"""Watches a host for power state changes of its guests.

A libvirt event only triggers a check: the watcher reports the domain's state at the time of the check. So a late event
never reports a stale state, and checking all domains after a reconnect makes up for missed events. Each
guest is checked in a thread of its own, because a check hangs with its guest.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeVar

from kilonova.bus.calls import CHANGED_WHILE_AGENT_DOWN, QEMU_DIED
from kilonova.core import states
from kilonova.core.concurrency import threads
from kilonova.core.concurrency.keyed_pool import KeyedPool
from kilonova.virt.driver import Changed, GuestState, HypervisorUnreachable
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import consoles, domains
from kilonova.virt.libvirt.host import guest_list
from kilonova.virt.libvirt.host.guest_calls import GuestCalls
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.migration import live_migration_data

T = TypeVar("T")

_POLL_INTERVAL: Final = 1.0  # seconds
_THREADS: Final = 16
_REASONS: Final = (
    ("SHUTOFF", "SHUTDOWN", "shut down by the guest"),
    ("SHUTOFF", "CRASHED", QEMU_DIED),
    ("SHUTOFF", "DESTROYED", "switched off on the host"),
    ("SHUTOFF", "MIGRATED", None),
    ("CRASHED", "PANICKED", "its kernel has panicked"),
    ("PAUSED", "IOERROR", "paused by an I/O error; the disk of its host may be full"),
    ("PAUSED", "WATCHDOG", "paused by its watchdog"),
    ("PAUSED", "MIGRATION", None),
    ("PAUSED", "POSTCOPY", None),
    ("PAUSED", "SAVE", None),
    ("PAUSED", "STARTING_UP", None),
    ("PAUSED", "SHUTTING_DOWN", None),
)
"""(libvirt state, libvirt reason, human-readable reason). None marks a transient state, which is not reported."""


class Watcher:
    """A thread that reports power state changes of one host's guests, and rotates their console logs."""

    def __init__(self, host: Hypervisor, calls: GuestCalls) -> None:
        self._host, self._calls = host, calls
        self._pool = KeyedPool(f"libvirt-check-{host.name}", _THREADS)
        self._lock = threading.Lock()
        self._known: dict[str, int] = {}  # the power states last reported to the agent
        self._unseen: set[str] = set()  # guests that are older than this watcher, until their first check
        self._pending_checks: set[str] = set()
        self._busy = Counter[str]()
        self._wake, self._closed = threading.Event(), False
        self._subscription: tuple[Any, int] | None = None

    def start(self, changed: Changed) -> None:
        """Start the thread. It calls `changed` for each guest that is not running now, and for later changes."""
        threads.start(f"libvirt-watch-{self._host.name}", lambda: self._loop(changed))

    def close(self) -> None:
        """Stop watching the host's guests for power state changes."""
        self._closed = True
        self._wake.set()

    def run_command(self, server: str, command: Callable[[], T]) -> T:
        """Run a command that changes a guest, without reporting the guest's intermediate power states.

        The command returns the guest's resulting state. Afterwards, only a deviation from that state is reported.
        """
        with self._lock:
            self._busy[server] += 1
        result = None
        try:
            result = command()
            return result
        finally:
            with self._lock:
                self._busy -= Counter([server])
                if isinstance(result, GuestState):
                    self._known[server] = result.power_state
            self._schedule_check(server)

    def _schedule_check(self, server: str) -> None:
        with self._lock:
            self._pending_checks.add(server)
        self._wake.set()

    def _loop(self, changed: Changed) -> None:
        while not self._closed:
            self._wake.clear()
            with suppress(HypervisorUnreachable), errors.translate(self._host.name):
                self._subscribe()
                with self._lock:
                    due = [server for server in self._pending_checks if not self._busy[server]]
                for server in due:
                    self._pool.submit(server, partial(self._run_checks, server, changed))
            self._pool.submit(self._rotate_logs, self._rotate_logs)
            self._wake.wait(_POLL_INTERVAL)
        self._pool.close(0)
        self._unsubscribe()

    def _rotate_logs(self) -> None:
        for server in list(self._known):
            consoles.rotate_log(self._host, server)
        consoles.truncate_qemu_logs(self._host)

    def _run_checks(self, server: str, changed: Changed) -> None:
        try:
            while server in self._pending_checks and not (self._busy[server] or self._closed):
                with errors.translate(server), self._calls.admit(server), self._host.connection.lease():
                    self._check(server, changed)
        except HypervisorUnreachable:
            with self._lock:
                self._pending_checks.add(server)

    def _subscribe(self) -> None:
        connection = self._host.connection.get()
        if self._subscription is not None and self._subscription[0] is connection:
            return
        self._unsubscribe()
        callback = connection.domainEventRegisterAny(
            None,
            libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE,
            lambda _, domain, *__: self._schedule_check(domain.UUIDString()),
            None,
        )
        self._subscription = connection, callback
        try:
            servers = set(guest_list.get(self._host).read())
        except BaseException:
            self._unsubscribe()
            raise
        with self._lock:
            self._unseen |= servers - self._known.keys()
            self._pending_checks |= servers | self._known.keys()

    def _unsubscribe(self) -> None:
        if self._subscription is not None:
            connection, callback = self._subscription
            with suppress(libvirt.libvirtError):
                connection.domainEventDeregisterAny(callback)
            self._subscription = None

    def _check(self, server: str, changed: Changed) -> None:
        with self._lock:
            self._pending_checks.discard(server)
        guest, reason = self._read(server)
        with self._lock:
            if self._busy[server] or server in self._pending_checks:  # the state may be stale; another check follows
                return
            unseen = server in self._unseen
            self._unseen.discard(server)
            if guest is None:
                self._known.pop(server, None)
                return
            before = self._known.setdefault(server, states.RUNNING if unseen else guest.power_state)
            if reason is None or before == guest.power_state:
                return
            self._known[server] = guest.power_state
        changed(self._host.name, guest, CHANGED_WHILE_AGENT_DOWN if unseen else reason)

    def _read(self, server: str) -> tuple[GuestState | None, str | None]:
        with errors.ignore(libvirt.VIR_ERR_NO_DOMAIN, libvirt.VIR_ERR_NO_DOMAIN_METADATA):
            if (domain := domains.find(self._host, server)) is not None:
                migrating = live_migration_data.is_in_progress(
                    self._host, server
                )  # a migration pauses and stops domains
                return domains.get_state(domain), None if migrating else _get_reason(domain)
        return None, None


def _get_reason(domain: Domain) -> str | None:
    now = domain.state()
    for state, reason, text in _REASONS:
        if now == [getattr(libvirt, f"VIR_DOMAIN_{state}"), getattr(libvirt, f"VIR_DOMAIN_{state}_{reason}")]:
            return text
    return "changed on the host"
