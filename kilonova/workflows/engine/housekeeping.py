"""Runs the engine's periodic jobs in their own thread, so that leases are renewed while the thread pool is busy."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence

from kilonova.core import clock, ids
from kilonova.core.concurrency import threads
from kilonova.db.queries.workflows.journal import Journal
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

Job = tuple[Callable[[], object], float]
_PRUNE_BATCH = 500  # workflows


class Housekeeper:
    """A thread that runs periodic jobs, each at its own interval in seconds.

    Intervals have 20 % jitter, so that conductors do not run in lockstep. Errors of jobs are logged.
    """

    def __init__(self, jobs: Sequence[Job]) -> None:
        self._jobs = list(jobs)
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        self._thread = threads.start("housekeeping", self._run)

    def close(self) -> None:
        """Stop the thread, waiting for the current job to finish."""
        self._stop.set()
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join(10.0)

    def _run(self) -> None:
        due = [clock.monotonic() + _add_jitter(seconds) for _, seconds in self._jobs]
        while not self._stop.wait(max(0.0, min(due) - clock.monotonic())):
            clock.mark_alive()
            for index, (job, seconds) in enumerate(self._jobs):
                if due[index] <= clock.monotonic():
                    self._run_job(job)
                    due[index] = clock.monotonic() + _add_jitter(seconds)

    def _run_job(self, job: Callable[[], object]) -> None:
        try:
            job()
        except Exception as error:
            log_failure(LOG, error, "housekeeping %s failed", getattr(job, "__name__", job))


def prune(journal: Journal, seconds: float) -> int:
    """Delete a journal's workflows that ended more than `seconds` ago, in batches. Returns how many."""
    count = 0
    while True:
        with journal.database.write() as connection:
            batch = journal.prune(connection, seconds, _PRUNE_BATCH)
        count += batch
        if batch < _PRUNE_BATCH:
            return count


def _add_jitter(seconds: float) -> float:
    return seconds * ids.uniform(0.8, 1.2)
