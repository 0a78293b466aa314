"""Keeps the calls for a stuck guest from piling up in libvirtd, where they would hold up the other guests.

Each waiting call takes one of the daemon's 20 workers. One that waits for a domain's lock also holds the lock of the
list of domains, so that no other domain can be defined or undefined. A refused command is retried, and takes no thread
meanwhile.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.virt.driver import HypervisorUnreachable

MAX_SLOW_CALLS: Final = 3
"""A hung command, and the hard reboot and the deletion that try to end it."""


@dataclass(frozen=True, slots=True, eq=False)
class _Call:
    started_at: float
    query: str | None


class GuestCalls:
    """The running driver calls of one host, by guest. Thread-safe.

    slow_after: seconds from which a call may be stuck.
    is_listing_blocked: tells whether some domain is locked. libvirt cannot be asked which.
    """

    def __init__(self, slow_after: float, is_listing_blocked: Callable[[], bool]) -> None:
        self._slow_after, self._is_listing_blocked = slow_after, is_listing_blocked
        self._ended = threading.Condition()
        self._calls: dict[str, list[_Call]] = {}

    @contextmanager
    def admit(self, server: str, query: str | None = None) -> Iterator[None]:
        """Run the block as a call for a guest. Raises HypervisorUnreachable if the guest seems stuck.

        query: the name of a call that only reads, and that users can repeat at will. Those of one name run one by one.
        """
        with self._ended:
            while (same := self._find(server, query)) is not None:
                if (remaining := same.started_at + self._slow_after - clock.monotonic()) <= 0:
                    raise HypervisorUnreachable
                self._ended.wait(remaining)
            if self._is_stuck(server):
                raise HypervisorUnreachable
            self._calls.setdefault(server, []).append(call := _Call(clock.monotonic(), query))
        try:
            yield
        finally:
            with self._ended:
                self._calls[server].remove(call)
                if not self._calls[server]:
                    del self._calls[server]
                self._ended.notify_all()

    def _find(self, server: str, query: str | None) -> _Call | None:
        return next((call for call in self._calls.get(server, ()) if query and call.query == query), None)

    def _is_stuck(self, server: str) -> bool:
        slow = [call for call in self._calls.get(server, ()) if clock.monotonic() - call.started_at > self._slow_after]
        return bool(slow) and (self._is_listing_blocked() or sum(not call.query for call in slow) >= MAX_SLOW_CALLS)
