"""Warnings about clock skew: a host's clock that differs from a reference clock."""

from __future__ import annotations

import logging
from datetime import timedelta
from typing import Final

LOG = logging.getLogger(__name__)

MAX_SKEW: Final = timedelta(seconds=2)
"""Differences up to this are not logged."""


class ClockSkewMonitor:
    """Logs a warning when a host's clock skew exceeds `MAX_SKEW`, changes by more than that, or disappears.

    host, reference: names of the two clocks in the log lines.
    """

    def __init__(self, host: str, reference: str) -> None:
        self._host, self._reference = host, reference
        self._logged = timedelta(0)

    def record(self, ahead: timedelta) -> None:
        """Record one measurement of the skew, and log a warning if needed.

        ahead: the host's time minus the reference time.
        """
        if abs(ahead - self._logged) <= MAX_SKEW:
            return
        if abs(ahead) <= MAX_SKEW:
            LOG.warning("The clock of %s is right again", self._host)
            self._logged = timedelta(0)
            return
        direction = "ahead of" if ahead > timedelta(0) else "behind"
        LOG.warning(
            "The clock of %s is %.1f seconds %s %s: correct it, or other programs on that host"
            " will record wrong timestamps",
            self._host,
            abs(ahead.total_seconds()),
            direction,
            self._reference,
        )
        self._logged = ahead
