"""Replaces a volume of a server by another one, to which the guest's data are copied.

The volume service asks for it when it migrates a volume that is in use. Nobody else can, because the volume has to be
migrating. `workflows.swap_volume` does the part that takes time.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.clients.volumes import VolumeNotFound, VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability import zone_of_host
from kilonova.compute.journaled_call import begin_call
from kilonova.compute.servers import attachments, volume_zones
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid
from kilonova.core.server import BlockDevice

_NOT_MIGRATING: Final = (None, "", "success", "error")


class NotMigrating(Conflict):
    """The volume service does not migrate the volume, so its data must not move."""

    code = "volume_not_migrating"
    message = "Volume {volume} is not being migrated. Only the volume service swaps volumes, to migrate them."


class SwapInvalid(Invalid):
    """The new volume cannot take the place of the old one."""

    code, message = "swap_invalid", "Volume {new} cannot replace volume {volume}: {why}"


class SwapVolume(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `swap_volume`.

    device: the block device of the old volume. new: the new volume's id. attachment: of the new volume, once it is
    reserved.
    """

    device: BlockDevice
    new: str
    attachment: str = ""


def swap(api: ApiContext, ctx: Context, found: FoundServer, old: str, new: str) -> None:
    """Start to replace volume `old` by `new`.

    Raises VolumeNotFound, NotAttached, NotMigrating, SwapInvalid and the errors of `actions.check`.
    """
    server, _ = in_cell(found)
    before = api.volumes.show(None, old)
    device = attachments.one(api, found, old)
    if before.get("migration_status") in _NOT_MIGRATING:
        raise NotMigrating(volume=old)
    after = _new(api, old, new)
    _check(before, after, api.volumes.list_attachments(None, volume_id=after["id"], all_tenants=True))
    if len([one for one in api.volumes.list_attachments(None, volume_id=old, all_tenants=True) if _writes(one)]) > 1:
        raise SwapInvalid(new=new, volume=old, why="several servers write to the old volume")
    if not api.settings.cross_az_attach:
        zone = zone_of_host(api, server.host) or server.availability_zone
        volume_zones.check(zone, after["availability_zone"])
    new = after["id"]  # as it is stored, however the request spells it
    call = begin_call(api, ctx, found, "swap-volume", lambda _connection: SwapVolume(device, new))
    try:
        with call.made():
            reserved: str = api.volumes.create_attachment(None, new, server.uuid)["id"]
    except VolumeUnusable as error:
        raise SwapInvalid(new=new, volume=old, why=error.text) from None
    call.go_on(SwapVolume(device, new, reserved), remove=lambda: api.volumes.delete_attachment(None, reserved))


def _new(api: ApiContext, old: str, new: str) -> dict[str, Any]:
    try:
        return api.volumes.show(None, ids.canonical_uuid(new))
    except VolumeNotFound as error:
        raise SwapInvalid(new=new, volume=old, why=error.text) from None


def _check(before: dict[str, Any], after: dict[str, Any], attached: list[dict[str, Any]]) -> None:
    why = ""
    if attached:
        why = "it is attached"
    elif int(after["size"]) < int(before["size"]):
        why = f"its {after['size']} GB are less than {before['size']} GB"
    if why:
        raise SwapInvalid(new=after["id"], volume=before["id"], why=why)


def _writes(attachment: dict[str, Any]) -> bool:
    return bool(attachment.get("attach_mode") != "ro")
