"""Responses that an application asks to delay. They wait in the event loop, so they occupy no thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from kilonova.core import clock
from kilonova.core.data_classes import dataclass

DELAY_KEY: Final = "kilonova.late"
"""WSGI environ key under which the application stores a `ResponseDelay`."""
_POLL_INTERVAL: Final = 0.1  # seconds


@dataclass(frozen=True, slots=True)
class ResponseDelay:
    """A delay that an application requests before its HTTP response is sent.

    cancelled: a function that returns True once the application no longer wants the delay.
    """

    seconds: float
    cancelled: Callable[[], bool]

    async def wait(self, interrupted: Callable[[], bool]) -> None:
        """Wait until the delay has passed, or is cancelled or interrupted."""
        end = clock.monotonic() + self.seconds
        while (remaining := end - clock.monotonic()) > 0 and not (self.cancelled() or interrupted()):
            await asyncio.sleep(min(remaining, _POLL_INTERVAL))
