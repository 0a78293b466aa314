"""Keeps an agent from running the commands of a database that is older than the agent's own knowledge.

Each heartbeat has a number, and names the last one that the database has stored. It also has the stamps of the commands
since then. A database that lacks either has lost commits, and the reply says so until the conductors have caught up.

A command waits for the next reply unless the last one was good, and the command's stamp follows that of the server's
last command. After a bad reply it is dropped, as is one that has waited somewhere since before the restore. The
conductor sends it again if it still applies.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Final, NamedTuple

from kilonova.agent.commands import CommandUnfinished
from kilonova.bus.calls import HeartbeatReply
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.saved_records import CLOCK_TOLERANCE, HostStamp, Stamp

MAX_STAMPS: Final = 100
"""In one heartbeat. A database loses its last commits, so the newest stamps reveal a loss."""
_BEATS_PER_EPOCH: Final = 1_000_000


class CommandDropped(Exception):
    """The command may come from outdated records. It is neither run nor reported."""


class Beat(NamedTuple):
    """The fields of a heartbeat with which the database is checked."""

    number: int
    stored: int
    stamps: tuple[HostStamp, ...]


class RecordChecks:
    """The conductor's replies about its database. Thread-safe, and uses only memory.

    stored: the number of the last heartbeat that a database has stored.
    unchecked: the stamps that no heartbeat has had.
    ask: called to have a heartbeat sent soon.
    """

    def __init__(self, epoch: int, stored: int, unchecked: Iterable[HostStamp], ask: Callable[[], object]) -> None:
        self._lock, self._ask = threading.Lock(), ask
        self.stored, self.sent = stored, max(stored, epoch * _BEATS_PER_EPOCH)
        self._answered = self._outdated_at = 0  # numbers of heartbeats
        self._restored_at: datetime | None = None
        self._unchecked = deque(unchecked, MAX_STAMPS)
        self._waiting: dict[str, int] = {}  # the last heartbeat before its arrival, by command

    @property
    def is_outdated(self) -> bool:
        """Whether the last reply said that the database has yet to catch up with this agent."""
        return 0 < self._answered == self._outdated_at

    @property
    def is_awaited(self) -> bool:
        """Whether a command waits for the next heartbeat."""
        with self._lock:
            return any(number >= self._answered for number in self._waiting.values())

    def add(self, stamp: HostStamp) -> None:
        """Have the stamp of a command that runs checked with the next heartbeat."""
        with self._lock:
            self._unchecked.append(stamp)

    def begin_heartbeat(self) -> Beat:
        """Return the fields of a heartbeat that is about to be sent."""
        with self._lock:
            self.sent += 1
            return Beat(self.sent, self.stored, tuple(self._unchecked))

    def update(self, beat: Beat, reply: HeartbeatReply) -> None:
        """Store the reply to a heartbeat."""
        with self._lock:
            self._answered = beat.number
            if reply.outdated:
                self._outdated_at, self._restored_at = beat.number, reply.restored_at or self._restored_at
            if reply.stored:
                self.stored, checked = beat.number, set(beat.stamps)
                self._unchecked = deque((each for each in self._unchecked if each not in checked), MAX_STAMPS)

    def check(self, ticket: CommandId, last: Stamp | None) -> None:
        """Return if a command may run now. Raises CommandUnfinished to defer it, and CommandDropped.

        last: the stamp of the server's last command on the host.
        """
        with self._lock:
            arrival = self._waiting.get(ticket.id)
            is_old = ticket.stamp and self._restored_at and ticket.stamp.time < self._restored_at - CLOCK_TOLERANCE
            if is_old or (arrival is not None and self._outdated_at > arrival):
                self._waiting.pop(ticket.id, None)
                raise CommandDropped
            if arrival is None and self._answered > self._outdated_at and _follows(ticket.stamp, last):
                return
            if arrival is not None and arrival < self._answered:
                del self._waiting[ticket.id]
                return
            if arrival is None:
                self._waiting[ticket.id] = self.sent
                self._unchecked.extend(
                    HostStamp(ticket.server, ticket.host, one) for one in (last, ticket.stamp) if one
                )
        if arrival is None:
            self._ask()
        raise CommandUnfinished


def _follows(stamp: Stamp | None, last: Stamp | None) -> bool:
    if stamp is None or last is None:
        return True
    return stamp.position >= last.position if stamp.workflow == last.workflow else stamp.version > last.version
