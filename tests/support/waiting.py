"""Waits for a condition. The deadline only ends a test that hangs, so it is generous, and no test relies on it."""

import inspect
import time

TIMEOUT = 60.0  # seconds


def until(condition, seconds=TIMEOUT):
    """Poll `condition` and return its first true value. Raises AssertionError with its source and last value."""
    deadline, pause = time.monotonic() + seconds, 0.002
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"still {value!r} after {seconds:g} s:\n{_describe(condition)}")
        time.sleep(pause)
        pause = min(1.5 * pause, 0.05)
    return value


def _describe(condition):
    try:
        return inspect.getsource(condition)
    except (OSError, TypeError):
        return repr(condition)
