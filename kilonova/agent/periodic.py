"""Runs all periodic tasks of an agent in one thread, regardless of the number of hosts."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kilonova.core import clock, context
from kilonova.core.concurrency import threads
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Task:
    """A periodic task that runs every `spacing` seconds, and also at startup if `at_start` is set.

    If `run` returns a number, the next run is after that many seconds instead.
    """

    name: str
    spacing: float
    run: Callable[[], float | None]
    at_start: bool = False


class PeriodicTasks:
    """An agent's periodic tasks and the thread that runs them. A failed task is logged and stays scheduled."""

    def __init__(self, tasks: Sequence[Task]) -> None:
        self._tasks = tuple(tasks)
        now = clock.monotonic()
        self._due = [now if task.at_start else now + task.spacing for task in self._tasks]
        self._wake = threading.Event()
        self._stopping = False
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start the thread that runs the tasks."""
        self._thread = threads.start("agent-timetable", self._loop)

    def run_soon(self, name: str, seconds: float = 0.0) -> None:
        """Schedule the named task to run within `seconds`, unless it is due sooner."""
        for number, task in enumerate(self._tasks):
            if task.name == name:
                self._due[number] = min(self._due[number], clock.monotonic() + seconds)
        self._wake.set()

    def stop(self) -> None:
        """Stop the thread, waiting up to 10 seconds for the running task."""
        self._stopping = True
        self._wake.set()
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join(timeout=10)

    def run_due(self) -> float:
        """Run the tasks that are due, and return the seconds until the next task is due."""
        for number, task in enumerate(self._tasks):
            if not self._stopping and self._due[number] <= clock.monotonic():
                self._due[number] = float("inf")  # so that `run_soon` during the run is not lost
                wait = task.spacing
                try:
                    wait = _run(task)
                finally:  # also if the thread ends here, so that its replacement still runs the task
                    self._due[number] = min(self._due[number], clock.monotonic() + wait)
        return max(0.0, min(self._due) - clock.monotonic())

    def _loop(self) -> None:
        while not self._stopping:
            wait = self.run_due()
            self._wake.wait(min(wait, threading.TIMEOUT_MAX))
            self._wake.clear()


def _run(task: Task) -> float:
    context.service_context()  # a new request id for what this run logs and sends
    try:
        wait = task.run()
    except Exception as error:
        log_failure(LOG, error, "The periodic task %s failed", task.name)
        wait = None
    return task.spacing if wait is None else wait
