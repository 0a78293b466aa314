"""The base class of a conductor's jobs that each run at an interval, in their own thread."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

from kilonova.core import context, ids
from kilonova.core.concurrency import threads
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)


class PeriodicJob:
    """Calls `run` every `interval` seconds, and logs its errors.

    jitter: the fraction by which the interval varies, so that conductors do not run in lockstep.
    """

    def __init__(self, name: str, run: Callable[[], object], interval: float, jitter: float = 0.0) -> None:
        self._name, self._run, self._interval, self._jitter = name, run, interval, jitter
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start the thread. The first run is after one interval."""
        self._thread = threads.start(self._name, self._loop)

    def stop(self) -> None:
        """Stop the thread, waiting up to 10 seconds for the current run. A long run should check `_stopping`."""
        self._stopping.set()
        if self._thread is not None:
            self._thread.join(10.0)

    def _loop(self) -> None:
        while not self._stopping.wait(self._interval * ids.uniform(1 - self._jitter, 1 + self._jitter)):
            try:
                with context.preserved():
                    self._run()
            except Exception as error:
                log_failure(LOG, error, "The periodic job %s failed, and will run again", self._name)
