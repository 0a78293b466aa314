"""The types of notifications about servers, and their sending in the versioned and the legacy format.

Each server action in `actions.ACTIONS` names the notification that is sent when its workflow starts and ends.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, Literal

from kilonova.bus.notification_sender import Notification
from kilonova.bus.notifications import Notifications, wrap_versioned
from kilonova.compute.notifications import server_payloads as payloads
from kilonova.compute.notifications.server_snapshot import NotificationContext
from kilonova.compute.notifications.unversioned_payloads import build_unversioned_payload
from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class ServerNotification:
    """A type of server notification: `instance.<name>`, or `compute.instance.<name>` in the legacy format.

    payload, version: the versioned payload's name and version.
    details: a function that builds the payload's fields beyond the common server fields.
    source: the Nova service that publishes the notification.
    errors: whether a failure is notified. If not, a failed action has a start and no end.
    unversioned: whether the legacy format is also sent. "end" sends it only on success, without a phase in its name.
    old_name: the legacy name, if different.
    host: in a move, the host that publishes it, if not the server's. `previous` is the source of an unconfirmed resize.
    needs_host: it is only sent for a server that is on a host.
    reports_usage: send `exists` first, because the server's billable usage is about to change.
    part_of: the name under which failures are notified, if this notification covers only a workflow's last steps. The
        first of those steps then sends the start.
    """

    name: str
    payload: str = "InstanceActionPayload"
    version: str = "1.9"
    details: Callable[[NotificationContext], dict[str, Any]] = payloads.build_fault_fields
    errors: bool = False
    unversioned: Literal["always", "end", "never"] = "always"
    host: Literal["server", "source", "destination", "previous"] = "server"
    needs_host: bool = False
    part_of: str = ""
    old_name: str = ""
    source: Literal["api", "compute", "conductor"] = "compute"
    reports_usage: bool = False

    def is_sent(self, phase: str, *, in_versions: bool) -> bool:
        """Return whether this notification is sent in a phase (start, end or error).

        in_versions: ask about the versioned format instead of the legacy one.
        """
        return in_versions or self.unversioned == "always" or self.unversioned == phase


_UPDATE_SOURCES: Final = {"api": "nova-api"}
"""The legacy publishers of `update` that are not just the service. Other notifications are from `compute`."""
_VOLUME: Final = ("InstanceActionVolumePayload", "1.7", payloads.build_volume_fields)
_REBUILD: Final = ("InstanceActionRebuildPayload", "1.10", payloads.build_rebuild_fields)
_RESIZE: Final = ("InstanceActionResizePrepPayload", "1.4", payloads.build_resize_fields)
_SHARE: Final = ("InstanceActionSharePayload", "1.0", payloads.build_share_fields)
NOTIFICATIONS: Final = {
    row.name: row
    for row in (
        ServerNotification("create", "InstanceCreatePayload", "1.13", payloads.build_create_fields, errors=True),
        ServerNotification("delete"),
        ServerNotification("shutdown", needs_host=True),
        ServerNotification("soft_delete"),
        ServerNotification("restore"),
        ServerNotification("power_on"),
        ServerNotification("power_off"),
        ServerNotification("reboot", errors=True),
        ServerNotification("pause"),
        ServerNotification("unpause"),
        ServerNotification("suspend"),
        ServerNotification("resume"),
        ServerNotification("snapshot", "InstanceActionSnapshotPayload", "1.10", payloads.build_snapshot_fields),
        ServerNotification("rescue", "InstanceActionRescuePayload", "1.4", payloads.build_rescue_fields),
        ServerNotification("unrescue"),
        ServerNotification("lock", unversioned="never", source="api"),
        ServerNotification("unlock", unversioned="never", source="api"),
        ServerNotification("shelve", reports_usage=True),
        ServerNotification("shelve_offload"),
        ServerNotification("unshelve", part_of="unshelve", host="destination"),
        ServerNotification("resize_prep", *_RESIZE, old_name="resize.prep", host="destination", reports_usage=True),
        ServerNotification("resize", errors=True, host="source"),
        ServerNotification("resize_finish", part_of="resize", old_name="finish_resize", host="destination"),
        ServerNotification("resize_confirm", old_name="resize.confirm", host="previous"),
        ServerNotification("resize_revert", old_name="resize.revert", host="destination", reports_usage=True),
        ServerNotification("evacuate", source="api"),
        ServerNotification(
            "rebuild_scheduled", *_REBUILD, old_name="rebuild.scheduled", source="conductor", host="destination"
        ),
        ServerNotification(
            "rebuild", *_REBUILD, errors=True, part_of="rebuild", host="destination", reports_usage=True
        ),
        ServerNotification("live_migration_pre", old_name="live_migration.pre", host="destination"),
        ServerNotification("live_migration_post", old_name="live_migration._post", host="source"),
        ServerNotification("live_migration_post_dest", old_name="live_migration.post.dest", host="destination"),
        ServerNotification("live_migration_rollback", old_name="live_migration._rollback"),
        ServerNotification("live_migration_rollback_dest", old_name="live_migration.rollback.dest", host="destination"),
        ServerNotification("live_migration_abort", old_name="live.migration.abort"),
        ServerNotification("live_migration_force_complete", old_name="live.migration.force.complete"),
        ServerNotification("trigger_crash_dump"),
        ServerNotification("volume_attach", *_VOLUME, errors=True, unversioned="end"),
        ServerNotification("volume_detach", *_VOLUME, unversioned="end"),
        ServerNotification(
            "volume_swap",
            "InstanceActionVolumeSwapPayload",
            "1.9",
            payloads.build_swap_fields,
            errors=True,
            unversioned="never",
        ),
        ServerNotification("interface_attach", errors=True, unversioned="never"),
        ServerNotification("interface_detach", unversioned="never"),
        ServerNotification("share_attach", *_SHARE, errors=True, unversioned="never"),
        ServerNotification("share_detach", *_SHARE, errors=True, unversioned="never"),
        ServerNotification("update", "InstanceUpdatePayload", "2.1", payloads.build_update_fields),
        ServerNotification("exists", "InstanceExistsPayload", "2.1", payloads.build_audit_period_fields),
    )
}


def build_notification(row: ServerNotification, source: NotificationContext, *, in_versions: bool) -> Notification:
    """Build a server notification in the versioned format if `in_versions` is set, else in the legacy format."""
    host, service = source.host or source.server.host or "", source.source or row.source
    event = ".".join(filter(None, (row.name, source.phase)))
    context, error = source.ctx.to_message(), source.phase == "error"
    if in_versions:
        payload = wrap_versioned(row.payload, row.version, payloads.build_server_fields(source) | row.details(source))
        return Notification(f"instance.{event}", f"nova-{service}:{host}", payload, True, context, error)
    name = row.name.replace("_", ".") if row.unversioned == "end" else event.replace(row.name, row.old_name or row.name)
    publisher = f"{_UPDATE_SOURCES.get(service, service) if row.name == 'update' else 'compute'}.{host}"
    payload = build_unversioned_payload(event, source)
    return Notification(f"compute.instance.{name}", publisher, payload, False, context, error)


def send(notifications: Notifications, row: ServerNotification, source: NotificationContext) -> None:
    """Queue a server notification of the type `row` in each configured format. Does not block or raise.

    source: the data from which it is built.
    """
    for in_versions in (False, True):
        if notifications.is_enabled(versioned=in_versions) and row.is_sent(source.phase, in_versions=in_versions):
            notifications.add(partial(build_notification, row, source, in_versions=in_versions))
