"""Runs the engine's periodic jobs in their own thread, so that leases are renewed while the thread pool is busy."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from kilonova.core import clock
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.db.queries.workflows.journal import Journal
from kilonova.sql.transient_errors import log_failure

_PRUNE_BATCH = 500  # workflows


def create_housekeeper(jobs: Sequence[tuple[Callable[[], object], float]]) -> PeriodicTasks:
    """Create the runner of functions, each with its interval in seconds."""
    task = partial(Task, jitter=0.2, thread="housekeeping")
    return PeriodicTasks([task(job.__name__, seconds, partial(_run, job)) for job, seconds in jobs], log_failure)


def _run(job: Callable[[], object]) -> None:
    clock.mark_alive()
    job()


def prune(journal: Journal, seconds: float) -> int:
    """Delete a journal's workflows that ended more than `seconds` ago, in batches. Returns how many."""
    count = 0
    while True:
        with journal.database.write() as connection:
            batch = journal.prune(connection, seconds, _PRUNE_BATCH)
        count += batch
        if batch < _PRUNE_BATCH:
            return count
