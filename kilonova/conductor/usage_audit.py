"""The instance usage audit: sends `instance.exists` for each server that existed in the last audit period.

The conductors of a cell share the work by host: the conductor that creates a host's audit record in the cell's database
audits that host. If it stops, another conductor continues after ten minutes and may resend some notifications. They are
sent synchronously, not through the notification queue, because billing depends on them.
"""

from __future__ import annotations

import logging
from datetime import datetime, timedelta
from typing import Final

from kilonova.bus.notification_sender import Sender
from kilonova.bus.notifications import Notifications
from kilonova.compute.notifications.server_events import NOTIFICATIONS, build_notification
from kilonova.compute.notifications.server_snapshot import read_context
from kilonova.core import clock, context
from kilonova.core.audit_period import AuditPeriod
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.server import Server
from kilonova.db.queries import usage_audits
from kilonova.db.queries.usage_audits import DONE, RUNNING, UsageAudit
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_INTERVAL: Final = 60.0  # seconds
_ABANDONED_AFTER: Final = timedelta(minutes=10)
_RETENTION: Final = timedelta(days=400)
_BATCH: Final = 100  # servers


class UsageAuditor:
    """A conductor's thread that runs the usage audit for the hosts of its cell.

    It stops after the current batch of servers. Another conductor, or the next start, continues.
    """

    def __init__(self, cell: Database, period: AuditPeriod, notifications: Notifications) -> None:
        self._cell, self._period, self._notifications = cell, period, notifications
        self.periodic = PeriodicTasks([Task("usage-audit", _INTERVAL, self.audit, jitter=0.2)], log_failure)

    def audit(self) -> None:
        """Send the last period's `instance.exists` notifications for each host that has not been audited yet."""
        start, end = self._period.get_last_completed(clock.utcnow())
        with self._cell.read() as connection:
            records = {record.host: record for record in usage_audits.list_for_period(connection, start, end)}
            hosts = usage_audits.list_hosts(connection, with_novas=False)
        pending = [host for host in hosts if host not in records or self._is_abandoned(records[host])]
        if not pending:
            return
        sender = self._notifications.open_sender()
        try:
            for host in pending:
                record = records.get(host) or usage_audits.begin(self._cell, host, start, end)
                if record is not None and not self.periodic.stopping.is_set():
                    self._audit_host(sender, start, end, record)
        finally:
            sender.close()
        with self._cell.write() as connection:
            usage_audits.delete_before(connection, end - _RETENTION)

    @staticmethod
    def _is_abandoned(record: UsageAudit) -> bool:
        return record.state == RUNNING and clock.utcnow() - record.touched_at > _ABANDONED_AFTER

    def _audit_host(self, sender: Sender, start: datetime, end: datetime, first: UsageAudit) -> None:
        record: UsageAudit | None = first._replace(instances=0, errors=0)
        stored, after = first, 0
        while record is not None and record.state == RUNNING and not self.periodic.stopping.is_set():
            with self._cell.read() as connection:
                servers = usage_audits.list_servers(connection, first.host, start, end, after, _BATCH)
            errors = sum(not self._send(sender, server, (start, end)) for server in servers)
            record = record._replace(instances=record.instances + len(servers), errors=record.errors + errors)
            if len(servers) < _BATCH:
                message = f"{record.instances} instances, {record.errors} errors."
                record = record._replace(state=DONE, message=message)
            after = servers[-1].id if servers else after
            with self._cell.write() as connection:
                record = usage_audits.update(connection, start, end, stored, record)
            stored = record or stored

    def _send(self, sender: Sender, server: Server, period: tuple[datetime, datetime]) -> bool:
        """Send `instance.exists` for a server in the configured formats. Returns whether it was sent."""
        if not self._notifications.enabled:
            return True
        with self._cell.read() as connection:
            details = read_context(self._notifications, connection, server, context.service_context(), period=period)
        try:
            for in_versions in (False, True):
                if self._notifications.is_enabled(versioned=in_versions):
                    sender.send(build_notification(NOTIFICATIONS["exists"], details, in_versions=in_versions))
        except Exception as error:
            LOG.warning("instance.exists could not be sent for server %s: %s", server.uuid, error)
            return False
        return True
