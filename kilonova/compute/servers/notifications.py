"""Notifications about servers. A row of NOTIFICATIONS declares each kind; both formats follow from it.

The rows of `actions.ACTIONS` name the notifications of workflows, which the recorder sends when they start and end.
Names, fields and version numbers are those of Nova 34.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, Final, Literal, Protocol

import msgspec

from kilonova.bus.notification_parts import flavor_payload
from kilonova.bus.notification_sender import Notification
from kilonova.bus.notifications import Notifications, versioned
from kilonova.compute.keypairs import fingerprint_of
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server, ServerExtra


class Failure(Protocol):
    """Why a workflow failed; see `workflows.engine.step.Failure`."""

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
class Occasion:
    """A server at the moment of the notification, and what the rows need besides.

    phase: start, end or error; empty for notifications without phases. params: of the workflow. extra, tags: read them
    from the database, for the few notifications that have them. guest: the server's name at the hypervisor. period:
    start and end of the reported period. host: of the publisher, where that is not the server's.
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


def _fault(about: Occasion) -> dict[str, Any]:
    failure = about.failure
    if failure is None:
        return {"fault": None}
    fields = {
        "module_name": "kilonova.workflows",
        "function_name": failure.step,
        "exception": failure.code,
        "exception_message": failure.text,
        "traceback": failure.details,
    }
    return {"fault": versioned("ExceptionPayload", "1.1", fields)}


def _created(about: Occasion) -> dict[str, Any]:
    extra = about.extra()
    keys = [
        key | {"user_id": about.server.user_id, "fingerprint": fingerprint_of(key["type"], key["public_key"])}
        for key in extra.keypairs
    ]
    return _fault(about) | {
        "keypairs": [versioned("KeypairPayload", "1.0", key) for key in keys],
        "tags": list(about.tags()),
        "trusted_image_certificates": extra.trusted_certs,
        "instance_name": about.guest,
    }


def _of_snapshot(about: Occasion) -> dict[str, Any]:
    return _fault(about) | {"snapshot_image_id": about.params.image}


def _rescued(about: Occasion) -> dict[str, Any]:
    return _fault(about) | {"rescue_image_ref": about.params.image}


def _new_flavor(about: Occasion) -> dict[str, Any]:
    return _fault(about) | {"new_flavor": flavor_payload(about.params.flavor or _flavor(about.server))}


def _rebuilt(about: Occasion) -> dict[str, Any]:
    return _fault(about) | {"trusted_image_certificates": about.extra().trusted_certs}


def _of_volume(about: Occasion) -> dict[str, Any]:
    return _fault(about) | {"volume_id": about.params.device.volume_id}


def _swapped(about: Occasion) -> dict[str, Any]:
    volumes = {"old_volume_id": about.params.device.volume_id, "new_volume_id": about.params.new}
    return _fault(about) | volumes


def _of_share(about: Occasion) -> dict[str, Any]:
    return _fault(about) | {"share_id": about.params.share.share_id}


def _audit_period(about: Occasion) -> dict[str, Any]:
    assert about.period is not None
    start, end = (clock.iso_z(moment) for moment in about.period)
    fields = {"audit_period_beginning": start, "audit_period_ending": end}
    return {"audit_period": versioned("AuditPeriodPayload", "1.0", fields)}


@dataclass(frozen=True, slots=True)
class ServerNotification:
    """A kind of notification: `instance.<name>`, and `compute.instance.<name>` in the unversioned format.

    payload, version: of the versioned format. details: its fields besides those that describe the server. errors:
    whether a failure is notified. The others have a start and no end then. unversioned: whether the unversioned format
    has it as well; "end" only after a success, and then without a phase in its name. within: the name of another
    notification that is sent between its start and its end, if the server is on a host. part_of: it covers only the
    last steps of its workflow. The first of these sends its start, and a failure is notified under this other name.
    old_name: its name in the unversioned format, where that differs. source: the service of Nova that publishes it.
    reports_usage: `exists` is sent before its start, because the server is about to cost something else.
    """

    name: str
    payload: str = "InstanceActionPayload"
    version: str = "1.9"
    details: Callable[[Occasion], dict[str, Any]] = _fault
    errors: bool = False
    unversioned: Literal["always", "end", "never"] = "always"
    within: str = ""
    part_of: str = ""
    old_name: str = ""
    source: Literal["api", "compute", "conductor"] = "compute"
    reports_usage: bool = False

    def sent(self, phase: str, *, in_versions: bool) -> bool:
        """Return whether one of the two formats has the notification in a phase."""
        return in_versions or self.unversioned == "always" or self.unversioned == phase


_VOLUME: Final = ("InstanceActionVolumePayload", "1.7", _of_volume)
_REBUILD: Final = ("InstanceActionRebuildPayload", "1.10", _rebuilt)
_RESIZE: Final = ("InstanceActionResizePrepPayload", "1.4", _new_flavor)
_SHARE: Final = ("InstanceActionSharePayload", "1.0", _of_share)
NOTIFICATIONS: Final = {
    row.name: row
    for row in (
        ServerNotification("create", "InstanceCreatePayload", "1.13", _created, errors=True),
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
        ServerNotification("snapshot", "InstanceActionSnapshotPayload", "1.10", _of_snapshot),
        ServerNotification("rescue", "InstanceActionRescuePayload", "1.4", _rescued),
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
            "volume_swap", "InstanceActionVolumeSwapPayload", "1.9", _swapped, errors=True, unversioned="never"
        ),
        ServerNotification("interface_attach", errors=True, unversioned="never"),
        ServerNotification("interface_detach", unversioned="never"),
        ServerNotification("share_attach", *_SHARE, errors=True, unversioned="never"),
        ServerNotification("share_detach", *_SHARE, errors=True, unversioned="never"),
        ServerNotification("exists", "InstanceExistsPayload", "2.1", _audit_period),
    )
}


def made(row: ServerNotification, about: Occasion, *, in_versions: bool) -> Notification:
    """Return the notification in one of the two formats. in_versions: the versioned one."""
    host = about.host or about.server.host or ""
    event = ".".join(filter(None, ("instance", row.name, about.phase)))
    context = about.ctx.to_message()
    error = about.phase == "error"
    if in_versions:
        payload = versioned(row.payload, row.version, server_fields(about) | row.details(about))
        return Notification(event, f"nova-{row.source}:{host}", payload, True, context, error)
    event = event.replace(row.name, row.old_name or row.name)
    if row.unversioned == "end":
        event = f"instance.{row.name.replace('_', '.')}"
    return Notification(f"compute.{event}", f"compute.{host}", unversioned_payload(about), False, context, error)


def send(notifications: Notifications, row: ServerNotification, about: Occasion) -> None:
    """Queue the notification in the formats that are wanted. Does not block or raise."""
    for in_versions in (False, True):
        if notifications.wants(versioned=in_versions) and row.sent(about.phase, in_versions=in_versions):
            notifications.add(partial(made, row, about, in_versions=in_versions))


def server_fields(about: Occasion) -> dict[str, Any]:
    """Return the fields of every versioned payload about a server.

    Block devices and shares are left out, Nova's default.
    """
    server = about.server
    same = ("uuid", "user_id", "reservation_id", "display_name", "display_description", "host", "node", "os_type",
            "architecture", "availability_zone", "key_name", "kernel_id", "ramdisk_id", "task_state", "progress",
            "metadata", "locked_reason")  # fmt: skip
    times = ("created_at", "launched_at", "terminated_at", "deleted_at", "updated_at")
    return (
        {name: getattr(server, name) for name in same}
        | {name: clock.iso_z(getattr(server, name)) for name in times}
        | {
            "tenant_id": server.project_id,
            "host_name": server.hostname,
            "image_uuid": server.image_ref,
            "flavor": flavor_payload(_flavor(server)),
            "state": server.vm_state,
            "power_state": states.POWER_NAMES[server.power_state],
            "ip_addresses": [versioned("IpPayload", "1.0", address) for address in _addresses(server)],
            "block_devices": None,
            "shares": None,
            "locked": server.locked_by is not None,
            "auto_disk_config": "AUTO" if server.auto_disk_config else "MANUAL",
            "request_id": about.ctx.request_id,
            "action_initiator_user": about.ctx.user_id,
            "action_initiator_project": about.ctx.project_id,
        }
    )


def _flavor(server: Server) -> FlavorSpec:
    return msgspec.convert(server.flavor, FlavorSpec)


def _addresses(server: Server) -> list[dict[str, Any]]:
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


def unversioned_payload(about: Occasion) -> dict[str, Any]:
    """Return the payload in the older format. Times that are not set are empty texts there."""
    server, flavor = about.server, _flavor(about.server)
    same = ("user_id", "display_name", "reservation_id", "hostname", "instance_type_id", "architecture", "memory_mb",
            "vcpus", "root_gb", "ephemeral_gb", "host", "node", "availability_zone", "os_type", "kernel_id",
            "ramdisk_id", "metadata")  # fmt: skip
    times = ("launched_at", "terminated_at", "deleted_at")
    return (
        {name: getattr(server, name) for name in same}
        | {name: clock.raw(getattr(server, name)) or "" for name in times}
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
        | _unversioned_details(about)
    )


def _unversioned_details(about: Occasion) -> dict[str, Any]:
    if about.period is not None:
        start, end = about.period
        return {"audit_period_beginning": str(start), "audit_period_ending": str(end)}
    if about.failure is not None:
        return {"exception": about.failure.text, "message": about.failure.code, "code": about.failure.status}
    device = getattr(about.params, "device", None)
    return {} if device is None else {"volume_id": device.volume_id}
