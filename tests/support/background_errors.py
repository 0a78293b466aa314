"""A pytest plugin that fails a test when a background thread of the product meets an exception.

The product logs such an exception and continues, so pytest's own check of threads does not see it. A test that
provokes one on purpose has the marker `background_errors`.
"""

import logging
import threading
import traceback
from collections import Counter

import pytest

from kilonova.core.concurrency import pool, threads
from kilonova.core.errors import KilonovaError
from tests.support.stepping import get_stepper

_logged = []
_counted = Counter()


def _is_unexpected(record):
    """A KilonovaError that the code catches and logs is a failure that it expects."""
    error = record.exc_info[1] if record.exc_info else None
    if error is None or record.levelno < logging.ERROR or not record.name.startswith("kilonova."):
        return False
    is_background = threading.current_thread() is not threading.main_thread() or getattr(get_stepper(), "depth", 0)
    return is_background and not isinstance(error, KilonovaError)


def _take_errors():
    """Return what has happened since the last call: logged exceptions, and those that ended a thread or a task."""
    found, _logged[:] = _logged[:], []
    ended = threads.restarts + pool.failures - _counted
    _counted.update(ended)
    return found + [f"An exception has ended {name}: see the log." for name in ended]


def pytest_configure(config):
    """Watch the loggers, because a cloud replaces the log handlers and the record factory when it starts."""
    handle = logging.Logger.handle

    def check_and_handle(logger, record):
        if record.name and _is_unexpected(record):
            trace = "".join(traceback.format_exception(record.exc_info[1]))
            _logged.append(f"{threading.current_thread().name}: {record.getMessage()}\n{trace}")
        handle(logger, record)

    logging.Logger.handle = check_and_handle
    config.add_cleanup(lambda: setattr(logging.Logger, "handle", handle))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item):
    """Check after the fixtures have ended, so that an exception during the shutdown of a cloud counts too."""
    try:
        result = yield
    finally:
        found = _take_errors()
    if found and not item.get_closest_marker("background_errors"):
        pytest.fail(f"{len(found)} exceptions in background threads. The first:\n{found[0]}", pytrace=False)
    return result
