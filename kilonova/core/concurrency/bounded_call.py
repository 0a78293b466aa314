"""Calls of a function that may hang, for which callers wait only a limited time."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import field
from functools import partial
from typing import Any, Generic, TypeVar

from kilonova.core import clock
from kilonova.core.concurrency import run_token, threads
from kilonova.core.data_classes import dataclass

T = TypeVar("T")


@dataclass(slots=True)
class _Run:
    started_at: float
    done: threading.Event = field(default_factory=threading.Event)
    result: Any = None
    error: BaseException | None = None


class BoundedCall(Generic[T]):
    """A function that runs in a thread of its own, once at a time, so that a hang costs one thread. Thread-safe.

    timeout: seconds from the start of a run, after which nobody waits for it.
    overdue: creates the error that callers get then.
    """

    def __init__(self, name: str, function: Callable[[], T], timeout: float, overdue: Callable[[], Exception]) -> None:
        self._name, self._function, self._timeout, self._overdue = name, function, timeout, overdue
        self._lock = threading.Lock()
        self._run: _Run | None = None

    def __call__(self) -> T:
        """Return the result of a run that starts after this call, or raise its error. Concurrent callers share one."""
        if (earlier := self._run) is not None:
            self._wait(earlier)
        with self._lock:
            if (run := self._run) is None or run is earlier:
                run = _Run(clock.monotonic())
                threads.start(self._name, partial(self._execute, run))
                self._run = run
        self._wait(run)
        if run.error is not None:
            raise run.error
        result: T = run.result
        return result

    def _wait(self, run: _Run) -> None:
        with run_token.release():
            if not run.done.wait(max(0.0, run.started_at + self._timeout - clock.monotonic())):
                raise self._overdue()

    def _execute(self, run: _Run) -> None:
        try:
            run.result = self._function()
        except BaseException as error:
            run.error = error
        finally:
            run.done.set()
