"""Per-group locks that serialise the scheduling of a server group's members within one process.

Without them, concurrent scheduling requests would choose the same host, and all but one would be rejected and retried.
Between processes, `cells.group_hosts` rejects the later host choice instead.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class _GroupLock:
    """The lock of one server group.

    users: number of threads that hold the lock or wait for it.
    """

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.users = 0


class GroupLocks:
    """Locks by server group uuid; a lock exists only while a thread uses it. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._groups: dict[str, _GroupLock] = {}

    @contextmanager
    def hold(self, group: str) -> Iterator[None]:
        """Hold the group's lock for the block."""
        with self._lock:
            entry = self._groups.setdefault(group, _GroupLock())
            entry.users += 1
        try:
            with entry.lock:
                yield
        finally:
            with self._lock:
                entry.users -= 1
                if not entry.users:
                    del self._groups[group]
