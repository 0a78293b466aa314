"""Builds and sends the notifications about servers, in Nova's versioned and legacy formats.

NOTIFICATIONS defines them. Each server action in `actions.ACTIONS` names the notification that is sent when its
workflow starts and ends. Names, fields and version numbers are those of Nova 34.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, Final, Literal, Protocol

import msgspec

from kilonova.bus.notification_payloads import build_flavor_payload
from kilonova.bus.notification_sender import Notification
from kilonova.bus.notifications import Notifications, wrap_versioned
from kilonova.compute.keypairs import compute_fingerprint
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server, ServerExtra


class Failure(Protocol):
    """The error of a failed workflow, as the workflow engine passes it on for an error notification."""

    @property
    def step(self) -> str: ...
    @property
    def code(self) -> str: ...
    @property
    def text(self) -> str: ...
    @property
    def status(self) -> int: ...
    @property
    def details(self) -> str: ...


@dataclass(frozen=True, slots=True)
class NotificationContext:
    """The data from which a server notification is built.

    phase: start, end or error; empty for notifications without phases.
    params: the workflow's parameters.
    extra, tags: functions that load these from the database, for the few notifications that include them.
    guest: the server's name on the hypervisor.
    period: start and end of the audit period.
    host: the publisher's host, if it is not the server's.
    """

    server: Server
    ctx: Context
    phase: str = ""
    failure: Failure | None = None
    params: Any = None
    extra: Callable[[], ServerExtra] = ServerExtra
    tags: Callable[[], Sequence[str]] = tuple
    guest: str = ""
    period: tuple[datetime, datetime] | None = None
    host: str | None = None


def _build_fault_fields(source: NotificationContext) -> dict[str, Any]:
    failure = source.failure
    if failure is None:
        return {"fault": None}
    fields = {
        "module_name": "kilonova.workflows",
        "function_name": failure.step,
        "exception": failure.code,
        "exception_message": failure.text,
        "traceback": failure.details,
    }
    return {"fault": wrap_versioned("ExceptionPayload", "1.1", fields)}


def _build_create_fields(source: NotificationContext) -> dict[str, Any]:
    extra = source.extra()
    keys = [
        key | {"user_id": source.server.user_id, "fingerprint": compute_fingerprint(key["type"], key["public_key"])}
        for key in extra.keypairs
    ]
    return _build_fault_fields(source) | {
        "keypairs": [wrap_versioned("KeypairPayload", "1.0", key) for key in keys],
        "tags": list(source.tags()),
        "trusted_image_certificates": extra.trusted_certs,
        "instance_name": source.guest,
    }


def _build_snapshot_fields(source: NotificationContext) -> dict[str, Any]:
    return _build_fault_fields(source) | {"snapshot_image_id": source.params.image}


def _build_rescue_fields(source: NotificationContext) -> dict[str, Any]:
    return _build_fault_fields(source) | {"rescue_image_ref": source.params.image}


def _build_resize_fields(source: NotificationContext) -> dict[str, Any]:
    return _build_fault_fields(source) | {
        "new_flavor": build_flavor_payload(source.params.flavor or _get_flavor(source.server))
    }


def _build_rebuild_fields(source: NotificationContext) -> dict[str, Any]:
    return _build_fault_fields(source) | {"trusted_image_certificates": source.extra().trusted_certs}


def _build_volume_fields(source: NotificationContext) -> dict[str, Any]:
    return _build_fault_fields(source) | {"volume_id": source.params.device.volume_id}


def _build_swap_fields(source: NotificationContext) -> dict[str, Any]:
    volumes = {"old_volume_id": source.params.device.volume_id, "new_volume_id": source.params.new}
    return _build_fault_fields(source) | volumes


def _build_share_fields(source: NotificationContext) -> dict[str, Any]:
    return _build_fault_fields(source) | {"share_id": source.params.share.share_id}


def _build_audit_period_fields(source: NotificationContext) -> dict[str, Any]:
    assert source.period is not None
    start, end = (clock.iso_z(moment) for moment in source.period)
    fields = {"audit_period_beginning": start, "audit_period_ending": end}
    return {"audit_period": wrap_versioned("AuditPeriodPayload", "1.0", fields)}


@dataclass(frozen=True, slots=True)
class ServerNotification:
    """A type of server notification: `instance.<name>`, or `compute.instance.<name>` in the legacy format.

    payload, version: the versioned payload's name and version.
    details: a function that builds the payload's fields beyond the common server fields.
    source: the Nova service that publishes the notification.
    errors: whether a failure is notified. If not, a failed action has a start and no end.
    unversioned: whether the legacy format is also sent. "end" sends it only on success, without a phase in its name.
    old_name: the legacy name, if different.
    within: another notification to send between this one's start and end, if the server is on a host.
    reports_usage: send `exists` first, because the server's billable usage is about to change.
    part_of: the name under which failures are notified, if this notification covers only a workflow's last steps. The
        first of those steps then sends the start.
    """

    name: str
    payload: str = "InstanceActionPayload"
    version: str = "1.9"
    details: Callable[[NotificationContext], dict[str, Any]] = _build_fault_fields
    errors: bool = False
    unversioned: Literal["always", "end", "never"] = "always"
    within: str = ""
    part_of: str = ""
    old_name: str = ""
    source: Literal["api", "compute", "conductor"] = "compute"
    reports_usage: bool = False

    def is_sent(self, phase: str, *, in_versions: bool) -> bool:
        """Return whether this notification is sent in a phase (start, end or error).

        in_versions: ask about the versioned format instead of the legacy one.
        """
        return in_versions or self.unversioned == "always" or self.unversioned == phase


_VOLUME: Final = ("InstanceActionVolumePayload", "1.7", _build_volume_fields)
_REBUILD: Final = ("InstanceActionRebuildPayload", "1.10", _build_rebuild_fields)
_RESIZE: Final = ("InstanceActionResizePrepPayload", "1.4", _build_resize_fields)
_SHARE: Final = ("InstanceActionSharePayload", "1.0", _build_share_fields)
NOTIFICATIONS: Final = {
    row.name: row
    for row in (
        ServerNotification("create", "InstanceCreatePayload", "1.13", _build_create_fields, errors=True),
        ServerNotification("delete", within="shutdown"),
        ServerNotification("shutdown"),
        ServerNotification("soft_delete"),
        ServerNotification("restore"),
        ServerNotification("power_on"),
        ServerNotification("power_off"),
        ServerNotification("reboot", errors=True),
        ServerNotification("pause"),
        ServerNotification("unpause"),
        ServerNotification("suspend"),
        ServerNotification("resume"),
        ServerNotification("snapshot", "InstanceActionSnapshotPayload", "1.10", _build_snapshot_fields),
        ServerNotification("rescue", "InstanceActionRescuePayload", "1.4", _build_rescue_fields),
        ServerNotification("unrescue"),
        ServerNotification("lock", unversioned="never", source="api"),
        ServerNotification("unlock", unversioned="never", source="api"),
        ServerNotification("shelve", reports_usage=True),
        ServerNotification("shelve_offload"),
        ServerNotification("unshelve"),
        ServerNotification("resize_prep", *_RESIZE, old_name="resize.prep", reports_usage=True),
        ServerNotification("resize", errors=True),
        ServerNotification("resize_finish", part_of="resize", old_name="finish_resize"),
        ServerNotification("resize_confirm", old_name="resize.confirm"),
        ServerNotification("resize_revert", old_name="resize.revert", reports_usage=True),
        ServerNotification("evacuate", source="api"),
        ServerNotification("rebuild_scheduled", *_REBUILD, old_name="rebuild.scheduled", source="conductor"),
        ServerNotification("rebuild", *_REBUILD, errors=True, part_of="rebuild", reports_usage=True),
        ServerNotification("live_migration_pre", old_name="live_migration.pre"),
        ServerNotification("live_migration_post", old_name="live_migration._post"),
        ServerNotification("live_migration_post_dest", old_name="live_migration.post.dest"),
        ServerNotification("live_migration_rollback", old_name="live_migration._rollback"),
        ServerNotification("live_migration_rollback_dest", old_name="live_migration.rollback.dest"),
        ServerNotification("live_migration_abort", old_name="live.migration.abort"),
        ServerNotification("live_migration_force_complete", old_name="live.migration.force.complete"),
        ServerNotification("trigger_crash_dump"),
        ServerNotification("volume_attach", *_VOLUME, errors=True, unversioned="end"),
        ServerNotification("volume_detach", *_VOLUME, unversioned="end"),
        ServerNotification(
            "volume_swap",
            "InstanceActionVolumeSwapPayload",
            "1.9",
            _build_swap_fields,
            errors=True,
            unversioned="never",
        ),
        ServerNotification("interface_attach", errors=True, unversioned="never"),
        ServerNotification("interface_detach", unversioned="never"),
        ServerNotification("share_attach", *_SHARE, errors=True, unversioned="never"),
        ServerNotification("share_detach", *_SHARE, errors=True, unversioned="never"),
        ServerNotification("exists", "InstanceExistsPayload", "2.1", _build_audit_period_fields),
    )
}


def build_notification(row: ServerNotification, source: NotificationContext, *, in_versions: bool) -> Notification:
    """Build a server notification in the versioned format if `in_versions` is set, else in the legacy format."""
    host = source.host or source.server.host or ""
    event = ".".join(filter(None, ("instance", row.name, source.phase)))
    context = source.ctx.to_message()
    error = source.phase == "error"
    if in_versions:
        payload = wrap_versioned(row.payload, row.version, build_server_fields(source) | row.details(source))
        return Notification(event, f"nova-{row.source}:{host}", payload, True, context, error)
    event = event.replace(row.name, row.old_name or row.name)
    if row.unversioned == "end":
        event = f"instance.{row.name.replace('_', '.')}"
    return Notification(f"compute.{event}", f"compute.{host}", build_unversioned_payload(source), False, context, error)


def send(notifications: Notifications, row: ServerNotification, source: NotificationContext) -> None:
    """Queue a server notification of the type `row` in each configured format. Does not block or raise.

    source: the data from which it is built.
    """
    for in_versions in (False, True):
        if notifications.is_enabled(versioned=in_versions) and row.is_sent(source.phase, in_versions=in_versions):
            notifications.add(partial(build_notification, row, source, in_versions=in_versions))


def build_server_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the server fields common to all versioned payloads.

    Block devices and shares are omitted, as by default in Nova.
    """
    server = source.server
    copied = ("uuid", "user_id", "reservation_id", "display_name", "display_description", "host", "node", "os_type",
            "architecture", "availability_zone", "key_name", "kernel_id", "ramdisk_id", "task_state", "progress",
            "metadata", "locked_reason")  # fmt: skip
    times = ("created_at", "launched_at", "terminated_at", "deleted_at", "updated_at")
    return (
        {name: getattr(server, name) for name in copied}
        | {name: clock.iso_z(getattr(server, name)) for name in times}
        | {
            "tenant_id": server.project_id,
            "host_name": server.hostname,
            "image_uuid": server.image_ref,
            "flavor": build_flavor_payload(_get_flavor(server)),
            "state": server.vm_state,
            "power_state": states.POWER_NAMES[server.power_state],
            "ip_addresses": [wrap_versioned("IpPayload", "1.0", address) for address in _list_addresses(server)],
            "block_devices": None,
            "shares": None,
            "locked": server.locked_by is not None,
            "auto_disk_config": "AUTO" if server.auto_disk_config else "MANUAL",
            "request_id": source.ctx.request_id,
            "action_initiator_user": source.ctx.user_id,
            "action_initiator_project": source.ctx.project_id,
        }
    )


def _get_flavor(server: Server) -> FlavorSpec:
    return msgspec.convert(server.flavor, FlavorSpec)


def _list_addresses(server: Server) -> list[dict[str, Any]]:
    return [
        {
            "label": vif["network"]["label"],
            "mac": vif["mac"],
            "meta": {},
            "port_uuid": vif["id"],
            "version": fixed["version"],
            "address": fixed["address"],
            "device_name": f"tap{vif['id'][:11]}",
        }
        for vif in server.network_info
        for fixed in vif["fixed_ips"]
    ]


def build_unversioned_payload(source: NotificationContext) -> dict[str, Any]:
    """Build the legacy notification payload, in which unset times are empty strings."""
    server, flavor = source.server, _get_flavor(source.server)
    copied = ("user_id", "display_name", "reservation_id", "hostname", "instance_type_id", "architecture", "memory_mb",
            "vcpus", "root_gb", "ephemeral_gb", "host", "node", "availability_zone", "os_type", "kernel_id",
            "ramdisk_id", "metadata")  # fmt: skip
    times = ("launched_at", "terminated_at", "deleted_at")
    return (
        {name: getattr(server, name) for name in copied}
        | {name: clock.iso_micro(getattr(server, name)) or "" for name in times}
        | {
            "tenant_id": server.project_id,
            "instance_id": server.uuid,
            "instance_type": flavor.name,
            "instance_flavor_id": flavor.flavorid,
            "disk_gb": server.root_gb + server.ephemeral_gb,
            "cell_name": "",
            "created_at": f"{server.created_at}+00:00",
            "image_ref_url": server.image_ref,
            "state": server.vm_state,
            "state_description": server.task_state or "",
            "progress": server.progress or "",
            "access_ip_v4": server.access_ip_v4,
            "access_ip_v6": server.access_ip_v6,
            "image_meta": server.image_properties,
        }
        | _build_unversioned_details(source)
    )


def _build_unversioned_details(source: NotificationContext) -> dict[str, Any]:
    if source.period is not None:
        start, end = source.period
        return {"audit_period_beginning": str(start), "audit_period_ending": str(end)}
    if source.failure is not None:
        return {"exception": source.failure.text, "message": source.failure.code, "code": source.failure.status}
    device = getattr(source.params, "device", None)
    return {} if device is None else {"volume_id": device.volume_id}
