"""Runs the periodic tasks of an agent in a few threads, regardless of the number of hosts."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from kilonova.core import clock, context
from kilonova.core.concurrency import threads
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_STOP_SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class Task:
    """A periodic task that runs every `spacing` seconds, and also at startup if `at_start` is set.

    If `run` returns a number, the next run is after that many seconds instead.
    thread: the name of the thread that runs it. A task waits only for those of the same thread.
    """

    name: str
    spacing: float
    run: Callable[[], float | None]
    at_start: bool = False
    thread: str = "agent-timetable"


class PeriodicTasks:
    """An agent's periodic tasks and the threads that run them. A failed task is logged and stays scheduled."""

    def __init__(self, tasks: Sequence[Task]) -> None:
        self._tasks = {task.name: task for task in tasks}
        now = clock.monotonic()
        self._lock = threading.Lock()
        self._due = {task.name: now if task.at_start else now + task.spacing for task in tasks}
        self._wake = {task.thread: threading.Event() for task in tasks}
        self._stopping = False
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        """Start the threads that run the tasks."""
        self._threads = [threads.start(name, partial(self._loop, name)) for name in self._wake]

    def run_soon(self, name: str, seconds: float = 0.0) -> None:
        """Schedule the named task to run within `seconds`, unless it is due sooner."""
        self._schedule(name, seconds)
        self._wake[self._tasks[name].thread].set()

    def stop(self) -> None:
        """Stop the threads, waiting up to 10 seconds for the running tasks."""
        self._stopping, deadline = True, clock.monotonic() + _STOP_SECONDS
        for wake in self._wake.values():
            wake.set()
        for thread in self._threads:
            if thread is not threading.current_thread():
                thread.join(timeout=max(0.0, deadline - clock.monotonic()))

    def run_due(self, thread: str | None = None) -> float:
        """Run the due tasks of a thread, or of all threads, and return the seconds until the next one is due."""
        tasks = [task for task in self._tasks.values() if thread in (None, task.thread)]
        for task in tasks:
            if not self._stopping and self._due[task.name] <= clock.monotonic():
                with self._lock:
                    self._due[task.name] = float("inf")  # so that `run_soon` during the run is not lost
                wait = task.spacing
                try:
                    wait = _run(task)
                finally:  # also if the thread ends here, so that its replacement still runs the task
                    self._schedule(task.name, wait)
        return max(0.0, min(self._due[task.name] for task in tasks) - clock.monotonic())

    def _schedule(self, name: str, seconds: float) -> None:
        with self._lock:
            self._due[name] = min(self._due[name], clock.monotonic() + seconds)

    def _loop(self, thread: str) -> None:
        while not self._stopping:
            wait = self.run_due(thread)
            self._wake[thread].wait(min(wait, threading.TIMEOUT_MAX))
            self._wake[thread].clear()


def _run(task: Task) -> float:
    context.service_context()  # a new request id for what this run logs and sends
    try:
        wait = task.run()
    except Exception as error:
        log_failure(LOG, error, "The periodic task %s failed", task.name)
        wait = None
    return task.spacing if wait is None else wait
