"""Random numbers that a seed reproduces in a running cloud, in whatever order its threads happen to run.

Threads cannot share one generator for that. So each cause of work (a request, a workflow, a background thread) gets a
`Source` of its own, which follows from the seed, the name of the cause, and how often that name has occurred before.
A request that is repeated, such as a poll, does not change the numbers of any other.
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

Cause = Literal["start", "thread", "read", "write", "workflow"]
Purpose = Literal["id", "request id", "password", "choice", "jitter"]

_COUNTERS: Final = 65536  # for each kind of cause; names share them, so that clients cannot fill the memory


class Seed:
    """The origin of all sources of one cloud. Thread-safe."""

    def __init__(self, value: str) -> None:
        self._value = value
        self._lock = threading.Lock()
        self._occurred: Counter[tuple[Cause, int]] = Counter()

    def source(self, cause: Cause, name: str = "") -> Source:
        """Return the source for the next occurrence of a cause. No two calls return the same numbers."""
        counter = cause, zlib.crc32(name.encode()) % _COUNTERS
        with self._lock:
            number = self._occurred[counter] = self._occurred[counter] + 1
        return Source(self, f"{self._value} {cause} {number} {name}")


class Source:
    """The generators of one cause. There is one for each purpose, so that a retry with jitter changes no id."""

    def __init__(self, seed: Seed, key: str) -> None:
        self.seed, self._key = seed, key
        self._generators: dict[Purpose, random.Random] = {}

    def generator(self, purpose: Purpose) -> random.Random:
        """Return the generator for a purpose."""
        if purpose not in self._generators:
            self._generators[purpose] = random.Random(f"{purpose} {self._key}")
        return self._generators[purpose]


_current: ContextVar[Source | None] = ContextVar("source", default=None)


def generator(purpose: Purpose) -> random.Random | None:
    """Return the generator of the work that this thread does; None in a cloud without a seed."""
    source = _current.get()
    return None if source is None else source.generator(purpose)


def in_use() -> bool:
    """Return whether this thread works for a cloud with a seed. Its results must then not depend on timers or races."""
    return _current.get() is not None


def source_for(cause: Cause, name: str) -> Source | None:
    """Return a new source from the seed of the cloud that this thread works for; None if it has no seed."""
    source = _current.get()
    return None if source is None else source.seed.source(cause, name)


@contextmanager
def use(source: Source | None) -> Iterator[None]:
    """Let `core.ids` take its numbers from this source inside the block."""
    token = _current.set(source)
    try:
        yield
    finally:
        _current.reset(token)
