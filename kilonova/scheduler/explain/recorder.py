"""Writes scheduling decisions to the database in a background thread, so that requests do not wait for it.

The queue is bounded: decisions are dropped and counted when it is full or the database cannot be reached.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from kilonova.core import clock
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.data_classes import dataclass
from kilonova.db.queries import decisions
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.explain.decision_report import build_decision
from kilonova.sql.engine import Database

LOG = logging.getLogger(__name__)

MAX_QUEUED: Final = 200
_BATCH_SIZE: Final = 20
_PAUSE: Final = 0.1  # seconds between batches, so that the thread leaves most of the CPU to running decisions
_PRUNE_AFTER: Final = 200  # decisions written
_PRUNE_EVERY: Final = 60.0  # seconds


@dataclass(frozen=True, slots=True)
class Retention:
    """The retention limits for stored scheduling decisions: a maximum number, and an age in seconds (0: none)."""

    number: int = 10000
    seconds: int = 604800

    @classmethod
    def from_conf(cls, conf: Any) -> Retention:
        """Read the retention limits from the `[scheduler]` options."""
        return cls(conf.scheduler.decisions_kept, conf.scheduler.decisions_kept_seconds)


class Recorder:
    """The background writer of scheduling decisions. Any thread may add traces between `start` and `stop`."""

    def __init__(self, database: Database, retention: Retention, scheduler: str = "", queued: int = MAX_QUEUED) -> None:
        self._database, self._retention, self._scheduler = database, retention, scheduler
        self._since_pruning, self._pruned = 0, float("-inf")
        self._queue: BackgroundQueue[tuple[Trace, datetime]] = BackgroundQueue(
            "decisions",
            self._write,
            max_queued=queued,
            batch_size=_BATCH_SIZE,
            pause=_PAUSE,
            drop_warning="%d scheduling decisions could not be stored: the database is unreachable or too slow",
        )
        self.start, self.stop = self._queue.start, self._queue.stop

    @property
    def dropped(self) -> int:
        """Number of scheduling decisions not stored, because the queue was full or the database write failed."""
        return self._queue.dropped

    @property
    def written(self) -> int:
        """Number of scheduling decisions written to the database."""
        return self._queue.done

    def add(self, trace: Trace) -> None:
        """Queue the trace of a scheduling decision for writing to the database. Does not block or raise."""
        self._queue.add((trace, clock.utcnow()))

    def _write(self, batch: Sequence[tuple[Trace, datetime]]) -> int:
        decisions.insert(self._database, [build_decision(trace, at, self._scheduler) for trace, at in batch])
        self._since_pruning += len(batch)
        self._prune()
        return len(batch)

    def _prune(self) -> None:
        now = clock.monotonic()
        if self._since_pruning < _PRUNE_AFTER and now - self._pruned < _PRUNE_EVERY:
            return
        self._since_pruning, self._pruned = 0, now
        oldest = clock.utcnow() - timedelta(seconds=self._retention.seconds) if self._retention.seconds else None
        try:
            decisions.prune(self._database, self._retention.number, oldest)
        except Exception as error:  # not raised: the batch itself has been written
            LOG.debug("Old decisions could not be deleted", exc_info=error)
