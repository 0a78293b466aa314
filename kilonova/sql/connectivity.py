"""Connectivity checks: is a database reachable, wait until it is, and translate driver errors into domain errors."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.errors import Conflict, Unavailable
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import describe_unreachable, format_error, is_unreachable
from kilonova.sql.urls import mask_password

LOG = logging.getLogger(__name__)

REPORT_INTERVAL: Final = 5.0  # seconds between two messages while waiting
_FIRST_DELAY: Final = 0.2  # seconds; doubles after each attempt
_LONGEST_DELAY: Final = 2.0
_PING: Final = sa.text("SELECT 1")


class DatabaseUnreachable(Unavailable):
    code, message = "database_unreachable", "The database {database} {problem}."

    def __init__(self, text: str | None = None, /, **details: Any) -> None:
        super().__init__(text, **details | {"problem": describe_unreachable(details.get("reason", ""))})


class DatabaseRejected(Conflict):
    code, message = "database_refuses", "The database {database} refuses: {reason}."


def wait(
    database: Database,
    seconds: float = 0,
    *,
    report: Callable[[str], object] = LOG.warning,
    stop: threading.Event | None = None,
) -> bool:
    """Wait until the database is reachable and return True, or return False if `stop` is set first.

    `report` is called with the reason after the first failed attempt and then every REPORT_INTERVAL. Raises
    DatabaseUnreachable after `seconds`; 0 means a single attempt.
    """
    deadline = clock.monotonic() + seconds
    delay, reported_at = _FIRST_DELAY, -REPORT_INTERVAL
    while True:
        reason = probe(database)
        if reason is None:
            return True
        now = clock.monotonic()
        if now >= deadline:
            raise DatabaseUnreachable(database=mask_password(database.url), reason=reason)
        if now - reported_at >= REPORT_INTERVAL:
            report(f"Waiting for the database {mask_password(database.url)}: {reason}")
            reported_at = now
        delay = min(delay, deadline - now)
        if stop is None:
            clock.sleep(delay)
        elif stop.wait(delay):
            return False
        delay = min(delay * 2, _LONGEST_DELAY)


def probe(database: Database) -> str | None:
    """Test the database. Returns why it is unreachable or accepts no writes, or else None."""
    try:
        with database.read() as connection:
            connection.execute(_PING)
            return connection.find_server_problem()
    except sa.exc.SQLAlchemyError as error:
        if not is_unreachable(error):
            raise
        return format_error(error)


@contextmanager
def translate_errors(database: Database) -> Iterator[None]:
    """Convert SQLAlchemy's errors to DatabaseUnreachable or DatabaseRejected, with the driver's message."""
    try:
        yield
    except sa.exc.SQLAlchemyError as error:
        kind = DatabaseUnreachable if is_unreachable(error) else DatabaseRejected
        raise kind(database=mask_password(database.url), reason=format_error(error)) from error
