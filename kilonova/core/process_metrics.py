"""Metrics that every process has: its version, its readiness, restarts of threads and dropped log lines."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final

from kilonova import __version__
from kilonova.core.concurrency import periodic, threads
from kilonova.core.log_file import DeferredHandler
from kilonova.core.metrics import Metric, Sample

BUILD_INFO: Final = Metric(
    "kilonova_build_info", "gauge", "Always 1. Names the process's command and release.", ("process", "version")
)
READY: Final = Metric("kilonova_ready", "gauge", "1 if the process is ready, as at /readyz, otherwise 0.", ("process",))
DEPENDENCY_UP: Final = Metric(
    "kilonova_dependency_up",
    "gauge",
    "1 if the readiness check of a dependency, such as a database or the broker, has passed, otherwise 0.",
    ("process", "dependency"),
)
THREAD_RESTARTS: Final = Metric(
    "kilonova_thread_restarts",
    "gauge",
    "Unexpected exceptions after which a thread or periodic task runs again, since the start of the process.",
)
LOG_LINES_DROPPED: Final = Metric(
    "kilonova_log_lines_dropped",
    "gauge",
    "Log lines that could not be written (a full disk, for one), since the start of the process.",
)

METRICS: Final = (BUILD_INFO, READY, DEPENDENCY_UP, THREAD_RESTARTS, LOG_LINES_DROPPED)


def get_build_info(process: str) -> Sample:
    """Return the gauge that names a process and its release."""
    return BUILD_INFO, 1, process, __version__


def read() -> Iterable[Sample]:
    """Return the current values of the process's gauges. Pass this function to `Meters.watch`."""
    dropped = (handler.dropped for handler in logging.getLogger().handlers if isinstance(handler, DeferredHandler))
    return (THREAD_RESTARTS, threads.restarts.total() + periodic.failures.total()), (LOG_LINES_DROPPED, sum(dropped))
