"""Keeps an agent from running the guests of servers that are evacuated, or were, from its hosts.

Commands for such a server can wait in the broker while its host is off. So a command that may start a guest is
deferred until the first heartbeat has told which servers these are, and it is refused if a heartbeat that was sent
after its arrival names its server. The guests that a heartbeat names are also forced off, each in a thread of its own.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from kilonova.agent.commands import CommandUnfinished
from kilonova.bus import guest_commands, live_migration
from kilonova.bus.rpc_method import Call
from kilonova.core.concurrency.keyed_pool import KeyedPool
from kilonova.core.errors import KilonovaError, TryAgain
from kilonova.virt.driver import Driver, GuestNotFound, GuestUnharmed, HypervisorUnreachable, Lifecycle, need

LOG = logging.getLogger(__name__)

_MAY_START: Final = (
    guest_commands.guest_spawn, guest_commands.guest_power, guest_commands.guest_reboot, guest_commands.guest_rebuild,
    guest_commands.guest_rescue, guest_commands.guest_unrescue, guest_commands.guest_unpack,
    guest_commands.guest_activate, live_migration.guest_offer, live_migration.guest_land,
)  # fmt: skip
_THREADS: Final = 32
_RETRY_INTERVAL: Final = 5.0  # seconds


class EvacuatedGuests:
    """The guests that must not run, as the conductor has last reported them. Thread-safe.

    ask: called to have a heartbeat sent soon.
    """

    def __init__(self, driver: Driver, ask: Callable[[], object]) -> None:
        self._driver, self._ask = driver, ask
        self._lock = threading.Lock()
        self._guests: frozenset[tuple[str, str]] | None = None  # (server, host)
        self._sent = self._answered = 0  # numbers of heartbeats
        self._waiting: dict[str, int] = {}  # the last heartbeat before its arrival, by command
        self._to_stop: set[tuple[str, str]] = set()
        self._stopping = KeyedPool("agent-evacuated", 0 if driver.quick else _THREADS, service="agent")

    @property
    def is_awaited(self) -> bool:
        """Whether a command waits for the next heartbeat."""
        with self._lock:
            return any(number >= self._answered for number in self._waiting.values())

    def begin_heartbeat(self) -> None:
        """Note that a heartbeat is about to be sent."""
        with self._lock:
            self._sent += 1

    def update(self, guests: Iterable[tuple[str, str]]) -> None:
        """Store the reply to that heartbeat. `force_off` must follow if it names any guests."""
        current = frozenset(guests)
        with self._lock:
            self._guests, self._answered, self._to_stop = current, self._sent, set(current)

    def force_off(self) -> float | None:
        """Force off the guests of the last reply, and return the seconds until a retry. A reconciler deletes them."""
        with self._lock:
            guests = sorted(self._to_stop)
        for guest in guests:
            self._stopping.submit(guest, partial(self._force_off, *guest))
        return _RETRY_INTERVAL if self._to_stop else None

    def close(self) -> None:
        """End the threads."""
        self._stopping.close()

    def _force_off(self, server: str, host: str) -> None:
        try:
            if (server, host) in self._to_stop:  # a later reply may have dropped it
                need(self._driver, Lifecycle).power(host, server, "shutdown", 0)
        except GuestNotFound:
            pass
        except KilonovaError as error:
            LOG.error("The guest of evacuated server %s may still run on host %s: %s", server, host, error.text)
            if isinstance(error, TryAgain):
                return
        with self._lock:
            self._to_stop.discard((server, host))

    def check(self, row: Call[Any, Any], request: Any) -> None:
        """Return if a command may run now. Raises TryAgain to defer it, and GuestUnharmed to refuse it."""
        if row not in _MAY_START or (row is guest_commands.guest_power and request.state == "shutdown"):
            return
        ticket = request.ticket
        with self._lock:
            if self._guests is not None and (ticket.server, ticket.host) not in self._guests:
                self._waiting.pop(ticket.id, None)
                if (ticket.server, ticket.host) in self._stopping:  # that call hangs, and would stop the new guest
                    raise HypervisorUnreachable
                return
            is_new = ticket.id not in self._waiting
            if self._waiting.setdefault(ticket.id, self._sent) < self._answered:
                del self._waiting[ticket.id]
                raise GuestUnharmed(reason="the server is evacuated from this host")
        if is_new:
            self._ask()
        raise CommandUnfinished
