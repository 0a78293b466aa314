"""Waits for a condition. The deadline only ends a test that hangs, so it is generous, and no test relies on it."""

import inspect
import time

TIMEOUT = 60.0  # seconds


def wait_until(condition, seconds=TIMEOUT, *, explain=str, interval=0.05, backoff=0):
    """Poll `condition` and return its first true value. Raises AssertionError with its source and last value.

    explain: returns more text for that error. interval: seconds between polls, after a few faster ones. backoff: most
    seconds that are added to the interval as the wait grows, to leave the processors to guests and services.
    """
    started, pause = time.monotonic(), 0.002
    while not (value := condition()):
        if (waited := time.monotonic() - started) > seconds:
            raise AssertionError(f"still {value!r} after {seconds:g} s:\n{_describe(condition)}{explain()}")
        time.sleep(pause + min(waited / 20, backoff))
        pause = min(1.5 * pause, interval)
    return value


def _describe(condition):
    try:
        return inspect.getsource(condition)
    except (OSError, TypeError):
        return repr(condition)
