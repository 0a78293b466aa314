"""Writes the heartbeats of conductors and schedulers to the services table, with one statement per interval."""

from __future__ import annotations

from collections.abc import Mapping

from kilonova.bus.notifications import Notifications
from kilonova.compute.notifications.resources import send_service
from kilonova.core import clock
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.liveness import SERVICE_VERSION
from kilonova.db.queries import services
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure

CONDUCTOR = {"nova-conductor": "conductor"}
SCHEDULER = {"nova-scheduler": "scheduler"}


class Heartbeat:
    """A thread that writes the heartbeats of this process's services (conductor, scheduler) to the database.

    binaries: maps each service's binary name to its RPC topic.
    report_interval: seconds between heartbeats.

    A service that was deleted through the API is registered again at the next start.
    """

    def __init__(
        self,
        cell: Database,
        host: str,
        binaries: Mapping[str, str],
        report_interval: float = 10,
        notifications: Notifications | None = None,
    ) -> None:
        self._cell, self._host, self._binaries = cell, host, dict(binaries)
        self._notifications = notifications or Notifications(None)
        self._rows: tuple[int, ...] = ()
        self._last_success = clock.utcnow()
        self._periodic = PeriodicTasks([Task("heartbeat", report_interval, self.beat)], log_failure)

    def start(self) -> None:
        """Register the services and send heartbeats from a thread."""
        known = {service.id for service in self._list_for_notifications()}
        self._rows = services.register_own(self._cell, self._host, self._binaries, SERVICE_VERSION)
        for service in self._list_for_notifications():
            if service.id in self._rows and service.id not in known:
                send_service(self._notifications, "create", service)
        self._periodic.start()

    def stop(self) -> None:
        """Stop the heartbeats. The services count as down after `service_down_time`."""
        self._periodic.stop()
        clock.set_outage(None)

    def beat(self) -> None:
        """Write a heartbeat for all services of this process to the database.

        A failure is recorded as a database outage, so that hosts are not judged down for heartbeats that could not be
        stored.
        """
        try:
            services.record_heartbeat(self._cell, self._rows)
        except Exception:
            clock.set_outage((self._last_success, clock.utcnow()))
            raise
        self._last_success = clock.utcnow()

    def _list_for_notifications(self) -> list[services.Service]:
        if not self._notifications.is_enabled(versioned=True):
            return []
        with self._cell.read() as connection:
            return services.list_services(connection, host=self._host)
