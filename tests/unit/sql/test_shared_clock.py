"""Processes use the database's clock, and warn when their host's clock differs from it."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path

import pytest
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.clock_skew import ClockSkewMonitor
from kilonova.sql.database_clock import SharedClock
from kilonova.sql.engine import Database
from tests.support.clock import AdjustableClock

pytestmark = pytest.mark.integration
REAL = clock.SystemClock()


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    made = Database(f"sqlite:///{tmp_path}/time.db")
    yield made
    made.dispose()


def skewed(seconds: float) -> AdjustableClock:
    wrong = AdjustableClock(running=True)
    wrong.start += timedelta(seconds=seconds)
    return wrong


@contextmanager
def on_a_host(wrong: AdjustableClock, database: Database) -> Iterator[SharedClock]:
    before = clock.install(wrong)
    shared = SharedClock(database)
    try:
        shared.start()
        yield shared
    finally:
        shared.stop()
        assert clock.install(before) is wrong


def error() -> float:
    """Seconds between the process's time and the real one."""
    return abs((clock.utcnow() - REAL.utcnow()).total_seconds())


@pytest.mark.parametrize("seconds", [-3600, 3600])
def test_a_wrong_clock_is_said_once_and_does_not_count(
    database: Database, caplog: pytest.LogCaptureFixture, seconds: int
) -> None:
    with on_a_host(skewed(seconds), database) as shared:
        shared.synchronize()
        assert error() < 1
    lines = [record.getMessage() for record in caplog.records]
    way = "ahead of" if seconds > 0 else "behind"
    assert [line for line in lines if f"The clock of this host is 3600.0 seconds {way} the database's" in line] == lines
    assert len(lines) == 1


def test_a_right_clock_is_not_mentioned(database: Database, caplog: pytest.LogCaptureFixture) -> None:
    with on_a_host(skewed(0), database):
        assert error() < 1
    assert not caplog.records


def test_a_clock_that_is_set_while_the_process_runs_changes_nothing(database: Database) -> None:
    wrong = skewed(0)
    with on_a_host(wrong, database):
        wrong.start += timedelta(hours=1)
        assert error() < 1


def test_an_unreachable_database_leaves_the_time_as_it_was(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    with on_a_host(skewed(60), database) as shared:

        def away() -> None:
            raise sa.exc.OperationalError("SELECT", {}, Exception("gone"))

        monkeypatch.setattr(database, "read", away)
        with pytest.raises(sa.exc.OperationalError):
            shared.synchronize()
        assert error() < 1


def test_a_clock_is_mentioned_again_when_it_changes_and_when_it_is_right(caplog: pytest.LogCaptureFixture) -> None:
    skew = ClockSkewMonitor("this host", "the database's")
    for seconds in (0, 1.5, 5, 5.5, 9, 8, -1):
        skew.record(timedelta(seconds=seconds))
    words = [" ".join(record.getMessage().split()[5:9]).rstrip(":") for record in caplog.records]
    assert words == ["is 5.0 seconds ahead", "is 9.0 seconds ahead", "is right again"]
    assert all(record.levelno == logging.WARNING for record in caplog.records)
