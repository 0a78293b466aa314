"""Supervised background threads: a function that raises an exception is run again after a back-off.

All threads of Kilonova are started here (HACKING.md, rule 6). Functions still handle the errors that they expect. The
supervisor is for the others, such as a lack of memory or a defect. A function raises ProcessMustEnd when the whole
process cannot go on.
"""

from __future__ import annotations

import logging
import os
import signal
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from typing import Final

from kilonova.core import clock, seeds
from kilonova.core.errors import Unavailable

LOG = logging.getLogger(__name__)

_FIRST_PAUSE: Final = 0.1  # seconds
_LONGEST_PAUSE: Final = 5.0
_RESET_AFTER: Final = 60.0  # seconds without failure after which the back-off begins anew

restarts: Final[Counter[str]] = Counter()
"""Number of restarts by thread name, since the start of the process."""


class ProcessMustEnd(Unavailable):
    """Raised in a supervised thread, it shuts the process down in order, with this message and exit code 1."""

    code, message = "process_must_end", "Kilonova ends, because it cannot go on: {reason}."


_fatal: list[ProcessMustEnd] = []


def start(name: str, run: Callable[[], object]) -> threading.Thread:
    """Start a daemon thread that calls `run` until it returns. It has the clock and the seed of its caller.

    RuntimeError when the system has no thread to give.
    """
    with seeds.use(seeds.source_for("thread", name)):
        context = copy_context()
    thread = threading.Thread(target=context.run, args=(_supervise, name, run), name=name, daemon=True)
    thread.start()
    return thread


def check() -> None:
    """Raise the ProcessMustEnd of a thread, if there was one. Commands call this after an orderly shutdown."""
    if _fatal:
        raise _fatal[0]


def _supervise(name: str, run: Callable[[], object]) -> None:
    pause, never = _FIRST_PAUSE, threading.Event()  # never set: its wait takes real time, also in a simulation
    while True:
        started = clock.monotonic()
        try:
            run()
            return
        except ProcessMustEnd as error:
            _end(error)
            return
        except BaseException as error:
            restarts[name] += 1
            with suppress(Exception):  # logging may fail too, for lack of memory
                pause = _FIRST_PAUSE if clock.monotonic() - started > _RESET_AFTER else pause
                LOG.error("The thread %s failed and runs again in %.1f s", name, pause, exc_info=error)
        never.wait(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)


def _end(error: ProcessMustEnd) -> None:
    """Stop this process by SIGTERM, which our commands and other HTTP servers handle as an orderly shutdown."""
    LOG.critical("%s", error.text)
    _fatal.append(error)
    os.kill(os.getpid(), signal.SIGTERM)
