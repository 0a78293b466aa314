"""Measures named phases of an agent's command, such as an image download, for the story of the server."""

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
    """Add all phases that this thread times within the block to `phases`."""
    token = _current.set(phases)
    try:
        yield
    finally:
        _current.reset(token)


@contextmanager
def timed(name: str) -> Iterator[None]:
    """Count the time of the block for a phase of the command that this thread runs, if it runs one."""
    start = clock.monotonic()
    try:
        yield
    finally:
        add(name, clock.monotonic() - start)


def add(name: str, seconds: float) -> None:
    """Count time that has passed already, as `timed` does."""
    phases = _current.get()
    if phases is not None:
        phases[name] = phases.get(name, 0) + round(seconds * 1000)
