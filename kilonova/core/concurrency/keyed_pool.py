"""A thread pool that runs one task per key, so that a key whose task hangs takes only one of its threads."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable

from kilonova.core.concurrency import runtime


class KeyedPool:
    """Up to `size` threads, started on demand. With a size of 0, tasks run in the caller's thread."""

    def __init__(self, name: str, size: int, *, service: str | None = None) -> None:
        self._pool = runtime.get().create_pool(name, size, service=service) if size else None
        self._lock = threading.Lock()
        self._keys: set[Hashable] = set()

    def __contains__(self, key: Hashable) -> bool:
        return key in self._keys

    def __len__(self) -> int:
        return len(self._keys)

    def submit(self, key: Hashable, task: Callable[[], object]) -> None:
        """Run a task, unless one with its key is queued or running. Raises PoolClosed."""
        with self._lock:
            if key in self._keys:
                return
            self._keys.add(key)
        if self._pool is None:
            self._run(key, task)
            return
        try:
            self._pool.submit(self._run, key, task)
        except RuntimeError:
            self._keys.discard(key)
            raise

    def close(self, seconds: float = 1.0) -> None:
        """Reject new tasks, and wait up to `seconds` per thread for the others."""
        if self._pool is not None:
            self._pool.close(seconds)

    def _run(self, key: Hashable, task: Callable[[], object]) -> None:
        try:
            task()
        finally:
            self._keys.discard(key)
