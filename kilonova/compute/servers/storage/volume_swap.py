"""Volume swap: replacing a server's volume with another, to which the guest's data is copied.

Cinder requests it when it migrates an in-use volume. No other caller can, because the volume must be migrating. The
slow part runs in `workflows.swap_volume`.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.clients.volumes import VolumeNotFound, VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.storage import volume_attachments, volume_zones
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices, servers
from kilonova.sql.connection import Connection

_NOT_MIGRATING: Final = (None, "", "success", "error")


class VolumeNotMigrating(Conflict):
    """The volume cannot be swapped because Cinder is not migrating it."""

    code = "volume_not_migrating"
    message = "Volume {volume} is not being migrated. Only the volume service swaps volumes, to migrate them."


class SwapInvalid(Invalid):
    """The new volume cannot take the place of the old one."""

    code, message = "swap_invalid", "Volume {new} cannot replace volume {volume}: {why}"


class SwapVolume(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `swap_volume`.

    device: the block device of the old volume.
    new: the new volume's id.
    attachment: the new volume's attachment id, once it is reserved.
    """

    device: BlockDevice
    new: str
    attachment: str = ""


def swap(api: ApiContext, ctx: Context, found: FoundServer, old: str, new: str) -> None:
    """Start to replace volume `old` by `new`.

    Raises VolumeNotFound, VolumeAttachmentNotFound, VolumeNotMigrating, SwapInvalid and the errors of `actions.check`.
    """
    server, cell = require_cell(found)
    old_volume = api.volumes.show(None, old)
    device = volume_attachments.get_attachment(api, found, old)
    if old_volume.get("migration_status") in _NOT_MIGRATING:
        raise VolumeNotMigrating(volume=old)
    new_volume = _fetch_new_volume(api, old, new)
    _check_new_volume(
        old_volume, new_volume, api.volumes.list_attachments(None, volume_id=new_volume["id"], all_tenants=True)
    )
    if (
        len(
            [
                attachment
                for attachment in api.volumes.list_attachments(None, volume_id=old, all_tenants=True)
                if _is_writable(attachment)
            ]
        )
        > 1
    ):
        raise SwapInvalid(new=new, volume=old, why="several servers write to the old volume")
    if not api.settings.cross_az_attach:
        zone = get_host_zone(api, server.host) or server.availability_zone
        volume_zones.check(zone, new_volume["availability_zone"])
    new = new_volume["id"]  # the canonical form of the id

    def params(connection: Connection) -> SwapVolume:
        servers.lock(connection, server.uuid)
        detaching = volume_attachments.list_workflows(api, connection, cell, server.uuid, device, "detach_volume")
        if detaching or all(other.uuid != device.uuid for other in block_devices.read(connection, server.uuid)):
            raise SwapInvalid(new=new, volume=old, why="the old volume is being detached")
        return SwapVolume(device, new)

    call = begin_call(api, ctx, found, "swap-volume", params)
    try:
        with call.guard():
            attachment_id: str = api.volumes.create_attachment(None, new, server.uuid)["id"]
    except VolumeUnusable as error:
        raise SwapInvalid(new=new, volume=old, why=error.text) from None
    call.proceed(
        SwapVolume(device, new, attachment_id), remove=lambda: api.volumes.delete_attachment(None, attachment_id)
    )


def _fetch_new_volume(api: ApiContext, old: str, new: str) -> dict[str, Any]:
    try:
        return api.volumes.show(None, ids.canonical_uuid(new))
    except VolumeNotFound as error:
        raise SwapInvalid(new=new, volume=old, why=error.text) from None


def _check_new_volume(old_volume: dict[str, Any], new_volume: dict[str, Any], attached: list[dict[str, Any]]) -> None:
    why = ""
    if attached:
        why = "it is attached"
    elif int(new_volume["size"]) < int(old_volume["size"]):
        why = f"its {new_volume['size']} GB are less than {old_volume['size']} GB"
    if why:
        raise SwapInvalid(new=new_volume["id"], volume=old_volume["id"], why=why)


def _is_writable(attachment: dict[str, Any]) -> bool:
    return bool(attachment.get("attach_mode") != "ro")
