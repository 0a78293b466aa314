"""Stores the failed readiness checks of a process in the API database, where `kilonova status` finds them."""

from __future__ import annotations

import os
from typing import Any, Final

from kilonova.core import ids
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.readiness import OK
from kilonova.db.queries import failed_checks
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure
from kilonova.wiring.monitoring import Monitor

_PAUSE_IN_FAILURE: Final = 2.0  # seconds


class _Reporter:
    """Reports checks that have failed twice in a row, and withdraws the report when they pass."""

    def __init__(self, monitor: Monitor, host: str, database: Database) -> None:
        self._monitor, self._host, self._database = monitor, host, database
        self._key = ids.secret_bytes(16).hex()
        self._has_failed = self._is_stored = False

    def run(self) -> float | None:
        """Run the checks, and return a shorter pause while any fails."""
        result = self._monitor.readiness.run()
        failed = {name: cause for name, cause in result.results.items() if cause != OK}
        has_failed, self._has_failed = self._has_failed, bool(failed)
        if failed and has_failed:
            self._is_stored = True  # also if the outcome of the commit remains unknown
            report = failed_checks.Report(self._monitor.process, self._host, os.getpid(), result.ready, failed)
            failed_checks.replace(self._database, self._key, report)
        elif self._is_stored:
            failed_checks.replace(self._database, self._key, None)
            self._is_stored = False
        return _PAUSE_IN_FAILURE if failed else None


def add_reports(monitor: Monitor, conf: Any, api: Database) -> Monitor:
    """Make a monitor run its checks every `report_interval` and report the failures. Returns the monitor."""
    task = Task("readiness-report", conf.report_interval, _Reporter(monitor, conf.host, api).run, adaptive=True)
    monitor.companions.append(PeriodicTasks([task], log_failure))
    return monitor
