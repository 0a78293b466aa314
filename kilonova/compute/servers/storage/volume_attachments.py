"""Volume attach and detach requests. The slow part runs in `workflows.volumes`."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers import actions, agent_rpc, lookup, migration_setup, second_guest
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.storage import device_names, volume_zones
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Forbidden, Invalid, NotFound, Unavailable
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import block_devices, servers
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection

_SHELVED = ("shelved", "shelved_offloaded")


class VolumeAttachmentNotFound(NotFound):
    """The volume is not attached to the server."""

    code, message = "not_attached", "volume_id not found: {volume}"


class AttachInvalid(Invalid):
    """The volume cannot be attached, or not with these options."""

    code, message = "attach_invalid", "Volume {volume} cannot be attached: {why}"


class AttachHostDown(Unavailable):
    """The agent of the server's host is down. Nova's request fails then, because the host chooses the device name."""

    code, message = "attach_host_down", "Volume {volume} cannot be attached: the host of instance {server} is down."
    is_outage = True


class DetachInvalid(Invalid):
    """The volume cannot be detached."""

    code, message = "detach_invalid", "Volume {volume} cannot be detached: {why}"


class TooManyDisks(Forbidden):
    """The server already has as many disks as `[compute] max_disk_devices_to_attach` allows."""

    code = "too_many_disks"
    message = "The maximum allowed number of disk devices ({limit}) to attach to a single instance has been exceeded."


class DeviceInUse(Conflict):
    """Another disk of the server has the device name."""

    code, message = "device_in_use", "The supplied device path ({device}) is in use."


class ShelvedServerUnsupported(Conflict):
    """Attaching or detaching a volume of a shelved server requires microversion 2.20."""

    code = "wrong_state"
    message = "Cannot '{action}' instance {server} while it is in vm_state {state}"


class AttachmentUpdateInvalid(Invalid):
    """The request changes an attribute of a volume attachment other than delete_on_termination."""

    code, message = "immutable_changed", "The attribute {name} of volume attachment {volume} cannot be changed."


class VolumeParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflows `attach_volume` and `detach_volume`.

    after: the ids of the volume's unfinished swaps and lost detaches, for which a detach waits.
    """

    device: BlockDevice
    after: tuple[str, ...] = ()


def list_attachments(api: ApiContext, found: FoundServer) -> list[BlockDevice]:
    """Return the block devices of a server that are volumes."""
    return [device for device in lookup.list_block_devices(api, found) if device.volume_id]


def get_attachment(api: ApiContext, found: FoundServer, volume: str) -> BlockDevice:
    """Return the block device of an attached volume. Raises VolumeAttachmentNotFound."""
    for device in list_attachments(api, found):
        if device.volume_id == volume:
            return device
    raise VolumeAttachmentNotFound(volume=volume)


def attach(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    volume_id: str,
    *,
    device: str | None,
    tag: str | None,
    delete_on_termination: bool,
    multiattach: bool,
    shelved_allowed: bool,
    synchronous: bool = False,
) -> BlockDevice:
    """Reserve a volume for a server and start to attach it. Returns the block device.

    synchronous: raise AttachHostDown if the host is down, as before microversion 2.101.
    """
    server, _ = require_cell(found)
    _check_action(api, ctx, server, "attach-volume", shelved_allowed)
    volume = api.volumes.show(ctx, volume_id)
    _check_volume(volume, server, list_attachments(api, found), multiattach)
    second_guest.check_volume(api, server.uuid, volume["id"])
    if server.vm_state == states.SHELVED_OFFLOADED and (tag or volume.get("multiattach")):
        raise AttachInvalid(volume=volume_id, why="an offloaded server takes no volume with a tag or with multiattach")
    if not api.settings.cross_az_attach:
        zone = get_host_zone(api, server.host) or migration_setup.load_request_spec(api, server).availability_zone
        volume_zones.check(zone or api.settings.default_availability_zone, volume["availability_zone"])
    if synchronous and server.host and agent_rpc.is_agent_down(api, server.host):
        raise AttachHostDown(volume=volume_id, server=server.uuid)
    new_device = BlockDevice(
        uuid=ids.new_uuid(),
        source_type="volume",
        destination_type="volume",
        volume_id=volume_id,
        volume_size=int(volume["size"]),
        device_name=device,
        tag=tag,
        delete_on_termination=delete_on_termination,
    )
    call = begin_call(
        api,
        ctx,
        found,
        "attach-volume",
        lambda connection: VolumeParams(_insert_device(api, connection, server, new_device)),
    )
    try:
        with call.guard(refused=lambda connection: block_devices.delete(connection, new_device.uuid)):
            attachment_id: str = api.volumes.create_attachment(ctx, volume_id, server.uuid)["id"]
    except VolumeUnusable as error:
        raise AttachInvalid(volume=volume_id, why=error.text) from None
    attached = msgspec.structs.replace(call.get_params(VolumeParams).device, attachment_id=attachment_id)
    call.proceed(
        VolumeParams(attached),
        lambda connection: block_devices.update(connection, attached.uuid, attachment_id=attachment_id),
        remove=lambda: api.volumes.delete_attachment(None, attachment_id),
    )
    return attached


def _insert_device(api: ApiContext, connection: Connection, server: Server, device: BlockDevice) -> BlockDevice:
    """Store a block device of a server, with the next free device name if it has none."""
    existing = block_devices.read(connection, server.uuid)
    if any(other.volume_id == device.volume_id for other in existing):
        raise AttachInvalid(volume=device.volume_id, why="it is attached to the server already")
    if server.host and 0 <= api.settings.max_disk_devices_to_attach <= len(existing):
        raise TooManyDisks(limit=api.settings.max_disk_devices_to_attach)
    added = msgspec.structs.replace(device, device_name=_choose_device_name(device.device_name, existing))
    block_devices.insert(connection, server.uuid, [added])
    return added


def _check_action(api: ApiContext, ctx: Context, server: Server, name: str, shelved_allowed: bool) -> None:
    actions.check(api, actions.ROWS[name], server, ctx)
    if server.vm_state in _SHELVED and not shelved_allowed:
        raise ShelvedServerUnsupported(action=actions.ROWS[name].action, server=server.uuid, state=server.vm_state)


def _check_volume(volume: dict[str, Any], server: Server, existing: list[BlockDevice], multiattach: bool) -> None:
    volume_id = volume["id"]
    if volume.get("multiattach") and not multiattach:
        raise AttachInvalid(volume=volume_id, why="volumes with multiattach need microversion 2.60")
    usable = ("available", "in-use") if volume.get("multiattach") else ("available",)
    if volume["status"] not in usable:
        raise AttachInvalid(volume=volume_id, why=f"it is {volume['status']}, not available")
    if any(device.volume_id == volume_id for device in existing):
        raise AttachInvalid(volume=volume_id, why="it is attached to the server already")


def _choose_device_name(requested: str | None, existing: list[BlockDevice]) -> str:
    taken = {device.device_name for device in existing}
    if requested:
        if requested in taken:
            raise DeviceInUse(device=requested)
        return requested
    return next(device_names.iter_free(taken))


def detach(api: ApiContext, ctx: Context, found: FoundServer, volume_id: str, *, shelved_allowed: bool) -> None:
    """Start detaching a volume. The checks run in the same order as in Nova's API."""
    server, cell = require_cell(found)
    if server.vm_state in _SHELVED and not shelved_allowed:
        raise ShelvedServerUnsupported(action="detach_volume", server=server.uuid, state=server.vm_state)
    api.volumes.show(ctx, volume_id)
    device = get_attachment(api, found, volume_id)
    if device.boot_index == 0:
        raise DetachInvalid(volume=volume_id, why="it is the root device of the server")

    def params(connection: Connection) -> VolumeParams:
        servers.lock(connection, server.uuid)
        swaps = list_workflows(api, connection, cell, server.uuid, device, "swap_volume")
        # Cinder does not set a migrating volume to "detaching", so it would not refuse a second request.
        live = journal.read_live_params(connection, api.database(cell)[1], server.uuid, "detach_volume")
        detaches = {id_: other for id_, other in live.items() if other["device"]["uuid"] == device.uuid}
        if any(swaps or other.get("answered", True) for other in detaches.values()):
            raise DetachInvalid(volume=volume_id, why="it is being detached already")
        return VolumeParams(device, (*swaps, *detaches))  # the undo of a lost detach attaches the disk again

    call = begin_call(api, ctx, found, "detach-volume", params)
    try:
        with call.guard():
            if server.host:  # the volumes of an offloaded server are only reserved
                api.volumes.begin_detaching(ctx, volume_id)
    except VolumeUnusable as error:
        raise DetachInvalid(volume=volume_id, why=error.text) from None
    call.proceed(call.get_params(VolumeParams), remove=lambda: api.volumes.roll_detaching(ctx, volume_id))


def list_workflows(
    api: ApiContext, connection: Connection, cell: str, server: str, device: BlockDevice, name: str
) -> tuple[str, ...]:
    """Return the ids of the unfinished workflows called `name` that work on a block device."""
    live = journal.read_live_params(connection, api.database(cell)[1], server, name)
    return tuple(workflow for workflow, params in live.items() if params["device"]["uuid"] == device.uuid)


def update_attachment(api: ApiContext, found: FoundServer, volume_id: str, requested: dict[str, Any]) -> None:
    """Update a volume attachment's delete_on_termination flag.

    Raises AttachmentUpdateInvalid if the request changes any other attribute.
    """
    server, cell = require_cell(found)
    device = get_attachment(api, found, volume_id)
    current = {"id": volume_id, "serverId": server.uuid, "device": device.device_name, "tag": device.tag}
    for name, value in current.items():
        if name in requested and requested[name] != value:
            raise AttachmentUpdateInvalid(name=name, volume=volume_id)
    flag = requested.get("delete_on_termination", device.delete_on_termination)
    with api.cells.database(cell).write() as connection:
        block_devices.update(connection, device.uuid, delete_on_termination=flag)
        mirrored = [
            {**entry, "delete_on_termination": flag} if entry["id"] == volume_id else entry
            for entry in server.attachments
        ]
        servers.update(connection, server.uuid, {"attachments": mirrored})
