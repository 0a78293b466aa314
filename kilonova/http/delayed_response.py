"""Responses that an application wants to be sent late. They wait in the event loop, and so hold no thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from kilonova.core import clock

LATE: Final = "kilonova.late"
"""Key in the environment under which the application leaves a `Late`."""
_CHECK_EACH: Final = 0.1  # seconds


@dataclass(frozen=True, slots=True)
class Late:
    """The delay of a response. cancelled: whether the application no longer wants it."""

    seconds: float
    cancelled: Callable[[], bool]

    async def wait(self, interrupted: Callable[[], bool]) -> None:
        """Wait until the delay has passed, or is cancelled or interrupted."""
        end = clock.monotonic() + self.seconds
        while (left := end - clock.monotonic()) > 0 and not (self.cancelled() or interrupted()):
            await asyncio.sleep(min(left, _CHECK_EACH))
