"""Lets background work happen: by stepping it or, in a test with threads, by waiting."""

import inspect
import time

from kilonova.core.concurrency import runtime
from tests.support.stepper import Stepper

TIMEOUT = 60.0  # seconds; it only ends a test that hangs, so no test relies on it


def is_stepping():
    """Return whether the current test runs without threads."""
    return isinstance(runtime.get(), Stepper)


def settle():
    """Run all pending background work of a stepped test, without letting time pass."""
    assert is_stepping(), "A test with threads must use wait_until."
    runtime.get().settle()


def advance(seconds):
    """Let time pass, with the timers and periodic tasks that become due. With threads, this sleeps."""
    assert seconds >= 0, "Time cannot go back."
    (runtime.get().advance if is_stepping() else time.sleep)(seconds)


def run(job):
    """Run a periodic task of a stepped test now, such as a reconciler, and the work that it causes."""
    assert is_stepping(), "A test with threads must wait for the task."
    runtime.get().run(job)


def wait_until(condition, seconds=TIMEOUT, *, explain=str, interval=0.05, backoff=0):
    """Poll `condition` and return its first true value. Raises AssertionError with its source and last value.

    explain: returns more text for that error. interval: seconds between polls, after a few faster ones. backoff: most
    seconds that are added to the interval as the wait grows, to leave the processors to guests and services.
    """
    now, pause = time.monotonic, 0.002
    if is_stepping():
        now, pause, backoff = runtime.get().clock.monotonic, interval, seconds
        settle()
    started = now()
    while not (value := condition()):
        if (waited := now() - started) > seconds:
            raise AssertionError(f"still {value!r} after {seconds:g} s:\n{_describe(condition)}{explain()}")
        advance(pause + min(waited / 20, backoff))
        pause = min(1.5 * pause, interval)
    return value


def _describe(condition):
    try:
        return inspect.getsource(condition)
    except (OSError, TypeError):
        return repr(condition)
