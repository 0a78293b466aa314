"""Logs the stacks of all threads on SIGUSR2, to diagnose a process that hangs. Uses only the standard library."""

from __future__ import annotations

import logging
import signal
import sys
import threading
import traceback
from types import FrameType

LOG = logging.getLogger(__name__)


def install() -> None:
    """Install the SIGUSR2 handler that logs all threads' stacks. Must be called in the main thread.

    In a process that has not set up logging, the stacks go to standard error.
    """
    signal.signal(signal.SIGUSR2, _log_stacks)


def _log_stacks(_number: int, interrupted: FrameType | None) -> None:
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    frames = sys._current_frames()
    if interrupted is not None:
        frames[threading.get_ident()] = interrupted  # without this handler
    stacks = [
        f"Thread {names.get(ident, ident)}:\n{''.join(traceback.format_stack(frame))}"
        for ident, frame in frames.items()
    ]
    LOG.warning("Stacks of %d threads after SIGUSR2, most recent call last:\n%s", len(stacks), "".join(stacks).rstrip())
