"""The fields of the versioned notifications about servers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from kilonova.bus.notification_payloads import build_exception_payload, build_flavor_payload
from kilonova.bus.notifications import wrap_versioned
from kilonova.compute.keypairs import compute_fingerprint
from kilonova.compute.notifications.server_snapshot import NotificationContext
from kilonova.core import clock, states
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import BlockDevice, Server, ServerShare


def build_server_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the server fields common to all versioned payloads."""
    server = source.server
    copied = ("uuid", "user_id", "reservation_id", "display_name", "display_description", "host", "node", "os_type",
            "availability_zone", "key_name", "kernel_id", "ramdisk_id", "progress",
            "metadata", "locked_reason")  # fmt: skip
    times = ("created_at", "launched_at", "terminated_at", "deleted_at", "updated_at")
    return (
        {name: getattr(server, name) for name in copied}
        | {name: clock.iso_z(getattr(server, name)) for name in times}
        | {
            "tenant_id": server.project_id,
            "architecture": get_architecture(server),
            "host_name": server.hostname,
            "image_uuid": server.image_ref,
            "flavor": build_flavor_payload(get_flavor(server)),
            "state": server.vm_state,
            "task_state": get_task_state(server),
            "power_state": states.POWER_NAMES[server.power_state],
            "ip_addresses": [wrap_versioned("IpPayload", "1.0", address) for address in _list_addresses(server)],
            "block_devices": None if source.devices is None else _list_volumes(source.devices),
            "shares": None if source.shares is None else [_build_share_payload(share) for share in source.shares],
            "locked": server.locked_by is not None,
            "auto_disk_config": "AUTO" if server.auto_disk_config else "MANUAL",
            "request_id": source.ctx.request_id if source.ctx.user_id and source.ctx.project_id else None,
            "action_initiator_user": source.ctx.user_id,
            "action_initiator_project": source.ctx.project_id,
        }
    )


def get_architecture(server: Server) -> str | None:
    """Return the architecture of a server's image, if the image names one."""
    return server.architecture or server.image_properties.get("architecture")


def get_task_state(server: Server) -> str | None:
    """Return a server's task_state as one of Nova's, which are the only ones that consumers can parse."""
    return "resize_finish" if server.task_state == states.CHANGING_CELL else server.task_state


def _list_volumes(devices: Sequence[BlockDevice]) -> list[dict[str, Any]]:
    names = ("device_name", "boot_index", "delete_on_termination", "volume_id", "tag")
    return [
        wrap_versioned("BlockDevicePayload", "1.0", {name: getattr(device, name) for name in names})
        for device in devices
        if device.volume_id is not None
    ]


def _build_share_payload(share: ServerShare) -> dict[str, Any]:
    fields = {"share_mapping_uuid": share.uuid, "share_id": share.share_id, "status": share.status, "tag": share.tag}
    return wrap_versioned("SharePayload", "1.0", fields)


def get_flavor(server: Server) -> FlavorSpec:
    """Return the copy of its flavor that a server stores."""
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


def build_fault_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the fields of an action's payload beyond those of the server."""
    return {"fault": source.failure and build_exception_payload(source.failure)}


def build_create_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.create`."""
    extra = source.extra()
    keys = [
        key | {"user_id": source.server.user_id, "fingerprint": compute_fingerprint(key["type"], key["public_key"])}
        for key in extra.keypairs
    ]
    return build_fault_fields(source) | {
        "keypairs": [wrap_versioned("KeypairPayload", "1.0", key) for key in keys],
        "tags": list(source.tags),
        "trusted_image_certificates": extra.trusted_certs,
        "instance_name": source.guest,
    }


def build_snapshot_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.snapshot`."""
    return build_fault_fields(source) | {"snapshot_image_id": source.params.image}


def build_rescue_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.rescue`."""
    return build_fault_fields(source) | {"rescue_image_ref": source.params.image}


def build_resize_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.resize_prep`."""
    return build_fault_fields(source) | {
        "new_flavor": build_flavor_payload(source.params.flavor or get_flavor(source.server))
    }


def build_rebuild_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.rebuild`."""
    image = source.params.image.id if source.server.image_ref and hasattr(source.params, "other_image") else None
    return build_fault_fields(source) | {
        "trusted_image_certificates": source.extra().trusted_certs,
        "image_uuid": image or source.server.image_ref,  # the row has the new one only once the host accepts it
    }


def build_volume_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of attaching or detaching a volume."""
    return build_fault_fields(source) | {"volume_id": source.params.device.volume_id}


def build_swap_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.volume_swap`."""
    volumes = {"old_volume_id": source.params.device.volume_id, "new_volume_id": source.params.new}
    return build_fault_fields(source) | volumes


def build_share_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of attaching or detaching a share."""
    return build_fault_fields(source) | {"share_id": source.params.share.share_id}


def build_audit_period_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.exists`."""
    assert source.period is not None
    start, end = (clock.iso_z(moment) for moment in source.period)
    fields = {"audit_period_beginning": start, "audit_period_ending": end}
    return {"audit_period": wrap_versioned("AuditPeriodPayload", "1.0", fields)}


def build_update_fields(source: NotificationContext) -> dict[str, Any]:
    """Return the additional fields of `instance.update`."""
    return build_audit_period_fields(source) | {
        "state_update": wrap_versioned("InstanceStateUpdatePayload", "1.0", build_state_change(source)),
        "old_display_name": get_old_name(source),
        "tags": list(source.tags),
    }


def build_state_change(source: NotificationContext) -> dict[str, Any]:
    """Return a server's states before and after an update. As in Nova, a task that begins is also the old one."""
    before, task = source.before or source.server, get_task_state(source.server)
    return {
        "old_state": before.vm_state,
        "state": source.server.vm_state,
        "old_task_state": get_task_state(before) or task,
        "new_task_state": task,
    }


def get_old_name(source: NotificationContext) -> str | None:
    """Return the server's former name if an update has changed it, otherwise None."""
    name = (source.before or source.server).display_name
    return None if name == source.server.display_name else name
