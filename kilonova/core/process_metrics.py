"""Metrics that every process has: restarts of threads and dropped log lines."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final

from kilonova.core.concurrency import threads
from kilonova.core.log_file import DeferredHandler
from kilonova.core.metrics import Metric

THREAD_RESTARTS: Final = Metric(
    "kilonova_thread_restarts",
    "gauge",
    "Background threads that ended by an exception and were started again, since the start of the process.",
)
LOG_LINES_DROPPED: Final = Metric(
    "kilonova_log_lines_dropped",
    "gauge",
    "Log lines that could not be written (a full disk, for one), since the start of the process.",
)

METRICS: Final = (THREAD_RESTARTS, LOG_LINES_DROPPED)


def read() -> Iterable[tuple[Metric, float]]:
    """Return the current values of the process's gauges. Pass this function to `Meters.watch`."""
    dropped = (handler.dropped for handler in logging.getLogger().handlers if isinstance(handler, DeferredHandler))
    return (THREAD_RESTARTS, threads.restarts.total()), (LOG_LINES_DROPPED, sum(dropped))
