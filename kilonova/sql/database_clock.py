"""A process clock that follows the database's clock, so that all hosts agree on the time.

Heartbeats, leases and updated_at are timestamps that one host writes and another compares. Between two synchronizations
time advances with the host's monotonic clock, so a step of the host's wall clock has no effect. Clock skew is logged.
"""

from __future__ import annotations

import logging
from datetime import datetime, timedelta
from typing import Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.clock_skew import ClockSkewMonitor
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

SYNC_INTERVAL: Final = 30.0  # seconds
_MAX_ROUND_TRIP: Final = 1.0  # seconds: a response that took longer is too imprecise to be used
_JITTER: Final = timedelta(milliseconds=5)  # smaller differences between two measurements are ignored
_EPOCH: Final = datetime(1970, 1, 1)


class SharedClock:
    """A `core.clock.Clock` that follows a database. `start()` installs it, `stop()` restores the previous clock."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._previous: clock.Clock | None = None
        self._base = _EPOCH  # the database's time when the host's monotonic clock was zero
        self._skew = ClockSkewMonitor("this host", "the database's")
        self._periodic = PeriodicTasks([Task("shared-clock", SYNC_INTERVAL, self._try_to_synchronize)], log_failure)

    def start(self) -> None:
        """Synchronize, install the clock, and go on synchronizing in a background thread.

        Raises SQLAlchemy's error if the first synchronization fails; later failures are skipped.
        """
        self.synchronize()
        self._previous = clock.install(self)
        self._periodic.start()

    def stop(self) -> None:
        """Stop synchronizing and restore the previous clock."""
        self._periodic.stop(5.0)
        if self._previous is not None:
            clock.install(self._previous)
            self._previous = None

    def utcnow(self) -> datetime:
        """Return the database's time."""
        return self._base + timedelta(seconds=self.monotonic())

    def monotonic(self) -> float:
        """Return the host's monotonic clock."""
        return (self._previous or _HOST).monotonic()

    def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`, measured by the host's clock."""
        (self._previous or _HOST).sleep(seconds)

    def synchronize(self) -> None:
        """Read the database's time once, adjust this clock, and log the skew of the host's own clock."""
        with self._database.read() as connection:
            connection.execute(_PING)  # so that the time to connect is not part of the measurement
            before = self.monotonic()
            millis = connection.execute(sa.select(self._database.now())).scalar_one()
            after = self.monotonic()
        if after - before > _MAX_ROUND_TRIP and self._base != _EPOCH:
            return
        base = _EPOCH + timedelta(milliseconds=float(millis), seconds=-(before + after) / 2)
        if abs(base - self._base) > _JITTER + timedelta(seconds=(after - before) / 2):
            self._base = base
        self._skew.record((self._previous or _HOST).utcnow() - self.utcnow())

    def _try_to_synchronize(self) -> None:
        try:
            self.synchronize()
        except sa.exc.SQLAlchemyError as error:
            LOG.debug("The database's clock cannot be read: %s", error)


def read_database_time(database: Database) -> datetime:
    """Return the current time of the database's clock."""
    with database.read() as connection:
        return _EPOCH + timedelta(milliseconds=connection.execute(sa.select(database.now())).scalar_one())


_HOST: Final = clock.SystemClock()
_PING: Final = sa.text("SELECT 1")
