"""The instance usage audit log: the hosts for which a period's usage notifications have been sent."""

from __future__ import annotations

from datetime import datetime

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.db.queries import usage_audits
from kilonova.db.queries.usage_audits import DONE, RUNNING, UsageAudit

_FORMATS = ("%Y-%m-%d %H:%M:%S", "%Y-%m-%d %H:%M:%S.%f")


class AuditTimeInvalid(Invalid):
    """The timestamp is not in the format `2026-01-31 12:00:00`, with optional fractional seconds."""

    code, message = "audit_time_invalid", "Invalid timestamp for date {value}"


@dataclass(frozen=True, slots=True)
class UsageAuditLog:
    """The usage audit records of one period. hosts: all hosts with a compute service."""

    start: datetime
    end: datetime
    hosts: list[str]
    records: list[UsageAudit]

    def count_in_state(self, state: str) -> int:
        """Return the number of hosts whose audit is in this state."""
        return sum(record.state == state for record in self.records)

    @property
    def waiting(self) -> list[str]:
        """The hosts whose audit has not begun."""
        begun = {record.host for record in self.records}
        return [host for host in self.hosts if host not in begun]

    @property
    def running(self) -> int:
        """The number of hosts whose audit is running."""
        return self.count_in_state(RUNNING)

    @property
    def done(self) -> int:
        """The number of hosts whose audit has ended."""
        return self.count_in_state(DONE)

    @property
    def errors(self) -> int:
        """The number of servers for which no notification could be sent."""
        return sum(record.errors for record in self.records)

    @property
    def instances(self) -> int:
        """The number of servers that existed in the period."""
        return sum(record.instances for record in self.records)

    @property
    def status(self) -> str:
        """A progress summary, such as "ALL hosts done. 0 errors."."""
        done = "ALL" if self.done == len(self.hosts) else f"{self.done} of {len(self.hosts)}"
        return f"{done} hosts done. {self.errors} errors."


def get_log_before(api: ApiContext, text: str | None = None) -> UsageAuditLog:
    """Return the audit log of the last period that ended before a timestamp, by default now.

    Raises AuditTimeInvalid.
    """
    moment = clock.utcnow() if text is None else _parse_time(text)
    try:
        start, end = api.settings.usage_audit_period.get_last_completed(moment)
    except OverflowError:  # the period would start before the year 1
        raise AuditTimeInvalid(value=text) from None
    hosts: list[str] = []
    records: list[UsageAudit] = []
    for _, in_cell in read_each(
        api,
        lambda connection: (usage_audits.list_hosts(connection), usage_audits.list_for_period(connection, start, end)),
    ):
        if in_cell is not None:
            hosts += in_cell[0]
            records += in_cell[1]
    return UsageAuditLog(start, end, hosts, records)


def _parse_time(text: str) -> datetime:
    for form in _FORMATS:
        try:
            return datetime.strptime(text, form)
        except ValueError:
            continue
    raise AuditTimeInvalid(value=text)
