"""Periodic `volume.usage` notifications: the reads and writes of each running server's volumes since attachment.

A guest's counters reset at each start, so the totals are stored in the cell's database. Of several conductors, the
first to update a total sends the notification. Hosts that are down are skipped, and so are drivers that cannot map
disks to volumes.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from kilonova.bus.calls import GetDiagnostics, guest_diagnostics
from kilonova.bus.diagnostics import DiskUse
from kilonova.bus.notification_sender import Notification, Sender
from kilonova.bus.notifications import Notifications, wrap_versioned
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, context
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import volume_usages
from kilonova.db.queries.volume_usages import ServerWithVolumes
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_RETENTION: Final = timedelta(days=30)  # the totals of a server that is off for longer restart at zero


class VolumeUsagePoller:
    """A conductor's thread that polls the hosts of its cell for volume usage.

    interval: seconds between polls.
    """

    def __init__(self, api: ApiContext, cell: Database, notifications: Notifications, interval: int) -> None:
        self._api, self._cell, self._notifications, self._interval = api, cell, notifications, interval
        self.periodic = PeriodicTasks([Task("volume-usage", interval, self.send, jitter=0.1)], log_failure)

    def send(self) -> int:
        """Poll the usage of all volumes and send the notifications. Returns the number of volumes reported."""
        sender = self._notifications.open_sender()
        try:
            count = sum(self._report_server(sender, server) for server in self._list_servers())
        finally:
            sender.close()
        with self._cell.write() as connection:
            volume_usages.delete_before(connection, clock.utcnow() - _RETENTION)
        return count

    def _list_servers(self) -> Iterator[ServerWithVolumes]:
        after = 0
        while True:
            with self._cell.read() as connection:
                batch = volume_usages.list_server_page(connection, after)
            for server in batch:
                if self.periodic.stopping.is_set():
                    return
                yield server
            if not batch:
                return
            after = batch[-1].id

    def _report_server(self, sender: Sender, server: ServerWithVolumes) -> int:
        agent = self._api.agent_of(server.host)
        if agent is None or not agent.up:
            return 0
        try:
            diagnostics = self._api.bus.call(
                guest_diagnostics, GetDiagnostics(server.host, server.uuid), to=agent.agent
            )
        except KilonovaError as error:
            LOG.info("Host %s did not report the volume usage of server %s: %s", server.host, server.uuid, error)
            return 0
        return sum(self._report_volume(sender, server, disk) for disk in diagnostics.disks if disk.volume_id)

    def _report_volume(self, sender: Sender, server: ServerWithVolumes, disk: DiskUse) -> bool:
        counters = {
            "reads": disk.read_requests or 0,
            "read_bytes": disk.read_bytes or 0,
            "writes": disk.write_requests or 0,
            "write_bytes": disk.write_bytes or 0,
        }
        now, volume = clock.utcnow(), disk.volume_id or ""
        before = now - timedelta(seconds=self._interval / 2)
        with self._cell.write() as connection:
            sums = volume_usages.add(connection, server.uuid, volume, counters, now, before)
        if sums is None:
            return False
        shared = {"volume_id": volume, "user_id": server.user_id, "availability_zone": server.availability_zone}
        ctx = context.service_context().to_message()
        host, more = server.host, {"last_refreshed": clock.iso_z(now), "instance_uuid": server.uuid}
        if self._notifications.is_enabled(versioned=True):
            more |= {"project_id": server.project_id}
            payload = wrap_versioned("VolumeUsagePayload", "1.0", {**shared, **more, **sums})
            sender.send(Notification("volume.usage", f"nova-compute:{host}", payload, True, ctx))
        if self._notifications.is_enabled(versioned=False):
            more = {"last_refreshed": str(now), "instance_id": server.uuid, "tenant_id": server.project_id}
            sender.send(Notification("volume.usage", f"compute.{host}", {**shared, **more, **sums}, False, ctx))
        return True
