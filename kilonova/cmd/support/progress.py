"""Prints the progress of a long command to standard error."""

from __future__ import annotations

from typing import Final

from kilonova.cmd.support.config_options import print_notice
from kilonova.core import clock

_INTERVAL: Final = 2.0  # seconds


class ProgressPrinter:
    """A progress callback that prints at most one line every two seconds, and the last one."""

    def __init__(self) -> None:
        self._said = clock.monotonic()

    def __call__(self, what: str, done: int, of: int) -> None:
        now = clock.monotonic()
        if now - self._said >= _INTERVAL or done >= of:
            self._said = now
            print_notice(f"{what}: {done} of {of}")
