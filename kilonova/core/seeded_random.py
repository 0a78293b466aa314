"""Reproducible random numbers for a cloud that is started with a seed, whatever the order of its threads.

A shared generator would make the numbers depend on thread order. So each request, workflow and background thread gets
its own `RandomSource`, derived from the seed, its name, and how often that name has occurred before. A repeated
request, such as a poll, therefore does not change the numbers of any other request.
"""

from __future__ import annotations

import random
import threading
import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, Literal

WorkKind = Literal["start", "thread", "read", "write", "workflow"]
Purpose = Literal["id", "request id", "password", "choice", "jitter"]

_COUNTERS: Final = 65536  # for each kind of cause; names share them, so that clients cannot fill the memory


class Seed:
    """The random seed of a reproducible cloud; derives a generator set per request, workflow and thread.

    Thread-safe.
    """

    def __init__(self, value: str) -> None:
        self._value = value
        self._lock = threading.Lock()
        self._occurrences: Counter[tuple[WorkKind, int]] = Counter()

    def derive_source(self, cause: WorkKind, name: str = "") -> RandomSource:
        """Derive a new source of random numbers from the seed, for one request, workflow or thread.

        cause, name: the kind and the name of that work. No two calls return sources with the same numbers.
        """
        counter = cause, zlib.crc32(name.encode()) % _COUNTERS
        with self._lock:
            number = self._occurrences[counter] = self._occurrences[counter] + 1
        return RandomSource(self, f"{self._value} {cause} {number} {name}")


class RandomSource:
    """The random generators of one request, workflow or thread.

    Each purpose has its own generator, so that, for example, the jitter of a retry does not change any id.
    """

    def __init__(self, seed: Seed, key: str) -> None:
        self.seed, self._key = seed, key
        self._generators: dict[Purpose, random.Random] = {}

    def get_generator(self, purpose: Purpose) -> random.Random:
        """Return the random generator for a purpose (ids, passwords, jitter ...), creating it on first use."""
        if purpose not in self._generators:
            self._generators[purpose] = random.Random(f"{purpose} {self._key}")
        return self._generators[purpose]


_current: ContextVar[RandomSource | None] = ContextVar("source", default=None)


def get_generator(purpose: Purpose) -> random.Random | None:
    """Return the current thread's seeded random generator for a purpose, such as ids or passwords.

    Returns None unless the cloud was started with a random seed.
    """
    source = _current.get()
    return None if source is None else source.get_generator(purpose)


def is_seeded() -> bool:
    """Return whether the current thread runs in a seeded cloud, where results must not depend on timers or races."""
    return _current.get() is not None


def derive_source(cause: WorkKind, name: str) -> RandomSource | None:
    """Derive a new source of random numbers for one request, workflow or thread from the cloud's seed.

    cause, name: the kind and the name of that work. Returns None unless the cloud was started with a random seed.
    """
    source = _current.get()
    return None if source is None else source.seed.derive_source(cause, name)


@contextmanager
def use(source: RandomSource | None) -> Iterator[None]:
    """Make `core.ids` draw its random numbers from `source` inside the block."""
    token = _current.set(source)
    try:
        yield
    finally:
        _current.reset(token)
