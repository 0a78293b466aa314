"""Which period the usage of servers is reported for."""

from __future__ import annotations

from datetime import datetime

import pytest

from kilonova.core.audit_period import AuditPeriod


@pytest.mark.parametrize(
    ("text", "now", "start", "end"),
    [
        ("hour", "2026-03-01T00:10", "2026-02-28T23:00", "2026-03-01T00:00"),
        ("hour@15", "2026-03-01T00:10", "2026-02-28T22:15", "2026-02-28T23:15"),
        ("hour@15", "2026-03-01T00:15", "2026-02-28T22:15", "2026-02-28T23:15"),  # as in Nova: not yet at its end
        ("hour@15", "2026-03-01T00:16", "2026-02-28T23:15", "2026-03-01T00:15"),
        ("day", "2026-01-01T00:00", "2025-12-30T00:00", "2025-12-31T00:00"),
        ("day", "2026-01-01T00:01", "2025-12-31T00:00", "2026-01-01T00:00"),
        ("day@6", "2026-01-01T05:59", "2025-12-30T06:00", "2025-12-31T06:00"),
        ("month", "2026-01-31T12:00", "2025-12-01T00:00", "2026-01-01T00:00"),
        ("month@15", "2026-03-14T12:00", "2026-01-15T00:00", "2026-02-15T00:00"),
        ("month@31", "2026-03-05T00:00", "2026-01-31T00:00", "2026-02-28T00:00"),
        ("year", "2026-12-31T23:59", "2025-01-01T00:00", "2026-01-01T00:00"),
        ("year@4", "2026-03-31T00:00", "2024-04-01T00:00", "2025-04-01T00:00"),
    ],
)
def test_the_last_period_is_the_one_that_has_ended(text: str, now: str, start: str, end: str) -> None:
    found = AuditPeriod.parse(text).get_last_completed(datetime.fromisoformat(now))
    assert found == (datetime.fromisoformat(start), datetime.fromisoformat(end))


@pytest.mark.parametrize(
    "text", ["", "week", "month@", "month@0", "month@32", "day@24", "hour@60", "year@13", "day@-1"]
)
def test_other_periods_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="offset"):
        AuditPeriod.parse(text)
