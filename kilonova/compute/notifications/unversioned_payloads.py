"""The payloads of the notifications about servers in the legacy, unversioned format."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from kilonova.compute.notifications.server_payloads import (
    build_state_change,
    get_architecture,
    get_flavor,
    get_old_name,
    get_task_state,
)
from kilonova.compute.notifications.server_snapshot import NotificationContext
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server

_WITH_ADDRESSES: Final = frozenset((
    "create.end", "rebuild.end", "resize_confirm.end", "rescue", "unrescue", "resize", "resize_finish",
    "live_migration_pre", "live_migration_post", "live_migration_post_dest", "live_migration_rollback_dest",
))  # fmt: skip
"""The notifications that have `fixed_ips`: in one phase, or in all."""


def build_unversioned_payload(event: str, source: NotificationContext) -> dict[str, Any]:
    """Build the legacy notification payload, in which unset times are empty strings.

    event: the versioned name and phase, such as `create.end`.
    """
    server, flavor = source.server, get_flavor(source.server)
    copied = ("user_id", "display_name", "reservation_id", "hostname", "instance_type_id", "memory_mb",
            "vcpus", "root_gb", "ephemeral_gb", "host", "node", "availability_zone", "os_type", "kernel_id",
            "ramdisk_id", "metadata")  # fmt: skip
    times = ("launched_at", "terminated_at", "deleted_at")
    return (
        {name: getattr(server, name) for name in copied}
        | {name: clock.iso_micro(getattr(server, name)) or "" for name in times}
        | {
            "tenant_id": server.project_id,
            "architecture": get_architecture(server),
            "instance_id": server.uuid,
            "instance_type": flavor.name,
            "instance_flavor_id": flavor.flavorid,
            "disk_gb": server.root_gb + server.ephemeral_gb,
            "cell_name": "",
            "created_at": f"{server.created_at.replace(microsecond=0)}+00:00",
            "image_ref_url": _build_image_url(source),
            "state": server.vm_state,
            "state_description": get_task_state(server) or "",
            "progress": server.progress or "",
            "access_ip_v4": server.access_ip_v4,
            "access_ip_v6": server.access_ip_v6,
            "image_meta": _build_image_meta(server),
        }
        | _build_unversioned_details(event, source)
    )


def _build_image_meta(server: Server) -> dict[str, Any]:
    """Return the properties of a server's image. As in Nova, `min_disk` is at least the flavor's root disk."""
    properties = server.image_properties
    return properties | {"min_disk": str(max(int(properties.get("min_disk") or 0), server.root_gb))}


def _build_image_url(source: NotificationContext) -> str:
    """Return the URL of the server's image, or its id if the image service's URL is unknown."""
    if source.get_images_url is not None:
        with suppress(KilonovaError):
            return f"{source.get_images_url()}/images/{source.server.image_ref}"
    return source.server.image_ref


def _build_unversioned_details(event: str, source: NotificationContext) -> dict[str, Any]:
    if source.period is not None:
        start, end = map(clock.iso_micro if event == "update" else str, source.period)
        return {"audit_period_beginning": start, "audit_period_ending": end} | (
            _build_update_details(source) if event == "update" else {}
        )
    if (failure := source.failure) is not None:
        return {"exception": failure.text, "message": failure.text, "code": failure.status}
    details: dict[str, Any] = {"message": "Success"} if event == "create.end" else {}
    if {event, event.partition(".")[0]} & _WITH_ADDRESSES:
        details["fixed_ips"] = _list_fixed_ips(source.server)
    if event == "resize_prep.end":
        flavor = source.params.flavor or get_flavor(source.server)
        details |= {"new_instance_type": flavor.name, "new_instance_type_id": flavor.id}
    if (device := getattr(source.params, "device", None)) is not None:
        details["volume_id"] = device.volume_id
    return details


def _build_update_details(source: NotificationContext) -> dict[str, Any]:
    name = get_old_name(source)
    return build_state_change(source) | ({} if name is None else {"old_display_name": name})


def _list_fixed_ips(server: Server) -> list[dict[str, Any]]:
    def describe(address: str, kind: str) -> dict[str, Any]:
        return {"address": address, "type": kind, "version": 6 if ":" in address else 4, "meta": {}}

    return [
        describe(fixed["address"], "fixed")
        | {
            "label": vif["network"]["label"],
            "vif_mac": vif["mac"],
            "floating_ips": [
                describe(floating["address"], "floating")
                for floating in vif["floating_ips"]
                if floating["fixed_address"] == fixed["address"]
            ],
        }
        for vif in server.network_info
        for fixed in vif["fixed_ips"]
    ]
