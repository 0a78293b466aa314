"""The notifications that follow from a change of a server's row: `instance.update`, and those of the API's own actions.

Each is built from the transaction that makes the change, and queued once that has committed.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import server_events
from kilonova.compute.notifications.server_events import NOTIFICATIONS
from kilonova.compute.notifications.server_payloads import get_task_state
from kilonova.compute.notifications.server_snapshot import NotificationContext, read_context
from kilonova.core import clock, context
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.sql.connection import Connection

_REPORTED: Final = (
    "vm_state", "power_state", "progress", "display_name", "display_description", "hostname", "metadata", "locked_by",
    "locked_reason", "host", "node", "availability_zone", "flavor", "image_ref", "key_name", "auto_disk_config",
    "access_ip_v4", "access_ip_v6",
)  # fmt: skip
"""The columns besides task_state whose change causes an `instance.update`."""
_WITH_PERIOD: Final = ("update", "exists")


def send(api: ApiContext, connection: Connection, name: str, server: Server, ctx: Context, **fields: Any) -> None:
    """Send a notification about a server once the transaction has committed.

    name: a key of `NOTIFICATIONS`.
    fields: those of `NotificationContext`. The publisher's host is this process's by default.
    """
    notifications = api.notifications
    if not notifications.enabled:
        return
    defaults: dict[str, Any] = {"host": api.settings.host, "get_images_url": lambda: api.images.address}
    if name in _WITH_PERIOD:
        now = clock.utcnow()
        defaults["period"] = (api.settings.usage_audit_period.get_start(now), now)
    source = read_context(notifications, connection, server, ctx, **(defaults | fields))
    connection.call_first_after_commit(partial(server_events.send, notifications, NOTIFICATIONS[name], source))


def send_update(api: ApiContext, connection: Connection, before: Server, after: Server, source: str = "") -> None:
    """Send `instance.update` if `notify_on_state_change` is set. source: the publishing service, if not compute."""
    scope = api.notifications.options.on_state_change
    if not scope:
        return
    if scope == "vm_state" and before.vm_state == after.vm_state:  # as in Nova, which omits only the old task_state
        before = msgspec.structs.replace(before, task_state=after.task_state)
    ctx = context.current() or context.service_context(overwrite=False)
    send(api, connection, "update", after, ctx, before=before, source=source)


def send_cancelled_build(api: ApiContext, ctx: Context, server: Server) -> None:
    """Send `instance.delete.start` and `.end` for a server that was deleted before it was in a cell."""
    if not api.notifications.enabled:
        return
    now = clock.utcnow()
    deleted = msgspec.structs.replace(server, vm_state="deleted", task_state=None, deleted_at=now, terminated_at=now)
    for phase, row in (("start", server), ("end", deleted)):
        source = NotificationContext(row, ctx, phase, host=api.settings.host, source="api")
        server_events.send(api.notifications, NOTIFICATIONS["delete"], source)


def watch_servers(api: ApiContext) -> None:
    """Send `instance.update` for this process's changes of servers in any cell, if it is enabled."""

    def on_change(connection: Connection, before: Server, after: Server) -> None:
        is_changed = any(getattr(before, name) != getattr(after, name) for name in _REPORTED)
        if is_changed or get_task_state(before) != get_task_state(after):
            send_update(api, connection, before, after)

    api.cells.watch(on_change if api.notifications.options.on_state_change else None)
