"""Supervised background threads: a function that raises an exception is run again after a back-off.

All threads of Kilonova are started here (HACKING.md, rule 6). Functions still handle the errors that they expect. The
supervisor is for the others, such as a lack of memory or a defect. A function raises ProcessMustEnd when the whole
process cannot go on. During `guard_start_up`, any uncaught exception ends the start-up.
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
from typing import Final, TypeVar

from kilonova.core import clock, seeded_random
from kilonova.core.errors import Unavailable

LOG = logging.getLogger(__name__)

T = TypeVar("T")

_INTERRUPT: Final = signal.SIGURG  # ignored by default, so one that arrives late does no harm
_SIGNAL_INTERVAL: Final = 0.05  # seconds
_FIRST_PAUSE: Final = 0.1  # seconds
_LONGEST_PAUSE: Final = 5.0
_RESET_AFTER: Final = 60.0  # seconds without failure after which the back-off begins anew

local: Final = threading.local()
"""Its attribute `service`, if set, names the service in the thread's log lines."""

restarts: Final[Counter[str]] = Counter()
"""Number of restarts by thread name, since the start of the process."""


class ProcessMustEnd(Unavailable):
    """Raised in a supervised thread to shut the process down gracefully, with this message and exit code 1."""

    code, message = "process_must_end", "Kilonova ends, because it cannot go on: {reason}."


class _StartUpInterrupt(BaseException):
    """Raised in the main thread when another thread fails during start-up. Not caught by `except Exception`."""


_never_released: Final = threading.Lock()
_never_released.acquire()
_fatal: list[Exception] = []
_start_up_failures: list[Exception] | None = None  # None outside `guard_start_up`


def start(name: str, run: Callable[[], object]) -> threading.Thread:
    """Start a supervised daemon thread that calls `run`, and calls it again if it raises.

    The thread inherits the caller's clock and seed. Raises RuntimeError if the system cannot create a thread.
    """
    with seeded_random.use(seeded_random.derive_source("thread", name)):
        context = copy_context()
    thread = threading.Thread(target=context.run, args=(_supervise, name, run), name=name, daemon=True)
    thread.start()
    return thread


def check() -> None:
    """Re-raise the fatal error that stopped the process, if any. Commands call this after shutdown.

    The error is a thread's ProcessMustEnd, or any exception of a thread during start-up.
    """
    if _fatal:
        raise _fatal[0]


def guard_start_up(start_up: Callable[[], T]) -> T:
    """Call the process's start-up function and return its result. Must be called in the main thread.

    If a supervised thread fails meanwhile, its exception is raised here. A signal interrupts the start-up function,
    because it may be waiting for the failed thread.
    """
    global _start_up_failures
    failures: list[Exception] = []
    interruptible = True

    def interrupt(*_: object) -> None:
        nonlocal interruptible
        if failures and interruptible:
            interruptible = False
            raise _StartUpInterrupt

    previous = signal.signal(_INTERRUPT, interrupt)
    try:
        try:
            _start_up_failures = failures
            result = start_up()
        finally:
            interruptible = False
    except BaseException:
        if not failures:
            raise
    finally:
        _start_up_failures = None
        signal.signal(_INTERRUPT, previous)
    if failures:
        raise failures[0]
    return result


def _interrupt_start_up(name: str, error: BaseException) -> bool:
    """Pass a thread's error to `guard_start_up`. Return False if the process is not starting up."""
    failures, main = _start_up_failures, threading.main_thread().ident
    if failures is None or main is None:
        return False
    if not isinstance(error, Exception):  # a SystemExit would end the process silently, perhaps with exit code 0
        cause, error = error, RuntimeError(repr(error))
        error.__cause__ = cause
    error.add_note(f"The thread {name} failed during start-up.")
    _fatal.append(error)
    failures.append(error)
    with suppress(Exception):  # logging may be what has failed
        LOG.critical("The thread %s failed during start-up: %r", name, error)
    while _start_up_failures is failures:  # a signal that arrives just before a wait does not end that wait
        signal.pthread_kill(main, _INTERRUPT)
        _sleep(_SIGNAL_INTERVAL)
    return True


def _sleep(seconds: float) -> None:
    """Wait in real time, also in a simulation. Unlike `Event.wait`, this needs no memory for a new lock."""
    _never_released.acquire(timeout=seconds)


def _supervise(name: str, run: Callable[[], object]) -> None:
    pause = _FIRST_PAUSE
    while True:
        started = clock.monotonic()
        try:
            run()
            return
        except ProcessMustEnd as error:
            _terminate_process(error)
            _interrupt_start_up(name, error)
            return
        except BaseException as error:
            with suppress(MemoryError):
                if _interrupt_start_up(name, error):
                    return
            restarts[name] += 1
            with suppress(Exception):  # logging may fail too, for lack of memory
                pause = _FIRST_PAUSE if clock.monotonic() - started > _RESET_AFTER else pause
                LOG.error("The thread %s failed and runs again in %.1f s", name, pause, exc_info=error)
        _sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)


def _terminate_process(error: ProcessMustEnd) -> None:
    """Stop this process by SIGTERM, which our commands and other HTTP servers handle as an orderly shutdown."""
    LOG.critical("%s", error.text)
    _fatal.append(error)
    os.kill(os.getpid(), signal.SIGTERM)
