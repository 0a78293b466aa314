"""Usage audit periods, as in Nova's `instance_usage_audit_period`: hour, day, month or year, with an offset."""

from __future__ import annotations

import calendar
import re
from datetime import datetime, timedelta
from typing import Final, Self

from kilonova.core.data_classes import dataclass

_MICROSECOND: Final = timedelta(microseconds=1)
_OFFSETS: Final = {"hour": (0, 59), "day": (0, 23), "month": (1, 31), "year": (1, 12)}
"""Valid offsets per unit. The offset is the minute, hour, day of the month or month at which a period starts."""


@dataclass(frozen=True, slots=True)
class AuditPeriod:
    """The length and start of the usage audit period.

    unit: hour, day, month or year.
    offset: the minute, hour, day of the month or month at which each period starts. A month with fewer days than the
        offset starts its period on its last day.
    """

    unit: str = "month"
    offset: int = 1

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse `unit` or `unit@offset`. Raises ValueError with a message that lists the valid values."""
        match = re.fullmatch(r"(\w+)(?:@(\d{1,3}))?", text)
        unit = match[1] if match else ""
        if match is None or unit not in _OFFSETS:
            raise ValueError(
                f"{text!r} is none of {', '.join(_OFFSETS)}, which may be followed by an offset as in month@15"
            )
        first, last = _OFFSETS[unit]
        offset = first if match[2] is None else int(match[2])
        if not first <= offset <= last:
            raise ValueError(f"the offset of {text!r} is not between {first} and {last}")
        return cls(unit, offset)

    def get_start(self, moment: datetime) -> datetime:
        """Return the start of the audit period that contains `moment`."""
        unit = self._truncate(moment)
        start = self._apply_offset(unit)
        return start if start <= moment else self._apply_offset(self._truncate(unit - _MICROSECOND))

    def get_last_completed(self, moment: datetime) -> tuple[datetime, datetime]:
        """Return the start and end of the last audit period completed before `moment`."""
        end = self.get_start(moment - _MICROSECOND)
        return self.get_start(end - _MICROSECOND), end

    def _truncate(self, moment: datetime) -> datetime:
        """Round a time down to the start of its calendar hour, day, month or year."""
        start = moment.replace(minute=0, second=0, microsecond=0)
        if self.unit != "hour":
            start = start.replace(hour=0)
        if self.unit in ("month", "year"):
            start = start.replace(day=1)
        return start.replace(month=1) if self.unit == "year" else start

    def _apply_offset(self, unit: datetime) -> datetime:
        """Add the period's offset to `unit`, the start of a calendar hour, day, month or year."""
        match self.unit:
            case "hour":
                return unit.replace(minute=self.offset)
            case "day":
                return unit.replace(hour=self.offset)
            case "month":
                return unit.replace(day=min(self.offset, calendar.monthrange(unit.year, unit.month)[1]))
        return unit.replace(month=self.offset)
