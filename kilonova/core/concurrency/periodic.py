"""The runner of all periodic tasks."""

from __future__ import annotations

import logging
import threading
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from kilonova.core import clock, context, ids
from kilonova.core.concurrency import runtime
from kilonova.core.data_classes import dataclass

LOG = logging.getLogger(__name__)

failures: Final[Counter[str]] = Counter()
"""Number of runs that ended with an unexpected exception, by task name, since the start of the process."""
_STUCK_AFTER: Final = 60.0  # seconds; at least ten intervals
_ADAPTIVE_STUCK_AFTER: Final = 3600.0  # seconds; the runs of such tasks may grow with the cloud
_running: Final[dict[tuple[PeriodicTasks, str], float]] = {}  # when each run counts as stuck, on the monotonic clock


def list_stuck() -> list[str]:
    """Return the names of this process's tasks whose current run has lasted far too long."""
    now = clock.monotonic()
    return sorted({name for (owner, name), end in _running.copy().items() if now > end and not owner.stopping.is_set()})


@dataclass(frozen=True, slots=True)
class Task:
    """A function that runs with pauses of `interval` seconds.

    first: seconds until the first run; by default one interval.
    jitter: the fraction by which the interval varies, so that processes do not run in lockstep.
    adaptive: if `run` returns a number, the next pause has that many seconds.
    thread: the name of a thread that it shares with other tasks; by default it has its own.
    """

    name: str
    interval: float
    run: Callable[[], Any]
    first: float | None = None
    jitter: float = 0.0
    adaptive: bool = False
    thread: str = ""

    def draw_pause(self) -> float:
        """Return the interval with random jitter."""
        return self.interval * (ids.uniform(1 - self.jitter, 1 + self.jitter) if self.jitter else 1)


class PeriodicTasks:
    """A component that runs periodic tasks. A failed task is logged and stays scheduled.

    log_failure: called with a logger, the error, a message and its arguments. Returns whether it is unexpected.
    stopping: set by `stop`. A long task should check it.
    """

    def __init__(self, tasks: Iterable[Task], log_failure: Callable[..., bool]) -> None:
        self.tasks, self._log_failure = {task.name: task for task in tasks}, log_failure
        self.stopping, self._lock = threading.Event(), threading.Lock()
        self._due = dict.fromkeys(self.tasks, runtime.UNTIL_WOKEN)
        threads = dict.fromkeys(task.thread or task.name for task in self.tasks.values())
        self._loops = {name: runtime.get().create_loop(name, partial(self.run_due, name)) for name in threads}

    def start(self) -> None:
        """Schedule the first run of each task."""
        self.stopping.clear()
        for task in self.tasks.values():
            self._schedule(task.name, task.draw_pause() if task.first is None else task.first)
        for loop in self._loops.values():
            loop.start()

    def run_soon(self, name: str, seconds: float = 0.0) -> None:
        """Schedule the named task to run within `seconds`, unless it is due sooner."""
        self._schedule(name, seconds)
        self._loops[self.tasks[name].thread or name].wake()

    def stop(self, seconds: float = 10.0) -> None:
        """Start no more tasks, and wait up to `seconds` for the running ones."""
        self.stopping.set()
        deadline = clock.monotonic() + seconds
        for loop in self._loops.values():
            loop.wake()
            loop.join(max(0.0, deadline - clock.monotonic()))

    def run_due(self, thread: str | None = None) -> float | None:
        """Run the due tasks of a thread, or of all. Returns the seconds until the next is due; None after `stop`."""
        tasks = [task for task in self.tasks.values() if thread in (None, task.thread or task.name)]
        for task in tasks:
            if not self.stopping.is_set() and self._due[task.name] <= clock.monotonic():
                self._run(task)
        if self.stopping.is_set():
            return None
        return max(0.0, min(self._due[task.name] for task in tasks) - clock.monotonic())

    def _run(self, task: Task) -> None:
        with self._lock:
            self._due[task.name] = runtime.UNTIL_WOKEN  # so that `run_soon` during the run is not lost
        result, patience = None, _ADAPTIVE_STUCK_AFTER if task.adaptive else max(_STUCK_AFTER, 10 * task.interval)
        try:
            _running[self, task.name] = clock.monotonic() + patience
            context.service_context()  # a new request id for what this run logs and sends
            result = task.run()
        except Exception as error:
            if self._log_failure(LOG, error, "The periodic task %s failed", task.name):
                failures[task.name] += 1
        finally:  # also if the thread ends here, so that its replacement still runs the task
            _running.pop((self, task.name), None)
            self._schedule(task.name, result if task.adaptive and result is not None else task.draw_pause())

    def _schedule(self, name: str, seconds: float) -> None:
        with self._lock:
            self._due[name] = min(self._due[name], clock.monotonic() + seconds)
