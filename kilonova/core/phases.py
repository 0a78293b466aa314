"""Times the phases of a compute agent's command, such as an image download, for a server's event timeline."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from kilonova.core import clock

IMAGE_DOWNLOAD: Final = "image download"
IMAGE_UPLOAD: Final = "image upload"

Phases = dict[str, int]
"""The milliseconds that each phase took."""

_current: ContextVar[Phases | None] = ContextVar("phases", default=None)


@contextmanager
def collected(phases: Phases) -> Iterator[None]:
    """Collect the durations of all phases that this thread times within the block into `phases`."""
    token = _current.set(phases)
    try:
        yield
    finally:
        _current.reset(token)


@contextmanager
def timed(name: str) -> Iterator[None]:
    """Add the duration of the block to the named phase. Does nothing outside a `collected` block."""
    start = clock.monotonic()
    try:
        yield
    finally:
        add(name, clock.monotonic() - start)


def add(name: str, seconds: float) -> None:
    """Add an already measured duration to the named phase. Does nothing outside a `collected` block."""
    phases = _current.get()
    if phases is not None:
        phases[name] = phases.get(name, 0) + round(seconds * 1000)
