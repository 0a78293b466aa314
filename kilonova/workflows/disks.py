"""Creates, attaches, detaches and deletes the volumes of a server. All functions can be repeated after a crash.

A repeated step finds its earlier work: a volume that was created for a block device has the device's uuid in its
metadata, and an attachment is found by its server and volume.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from kilonova.bus.calls import Connector, ConnectorOf, host_connector
from kilonova.bus.guest import Disk
from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.core.errors import Unavailable
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import block_devices
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.workflows.step import Write

LOG = logging.getLogger(__name__)


class HostSilent(Unavailable):
    """The host's agent cannot be asked for the volume connector. The build may be tried on another host."""

    code, message = "host_silent", "The agent of the server's host does not answer."
    retriable = True


OUR_KEY = "kilonova_device"
"""Metadata key that marks a volume as created for a block device. Its value is the device's uuid."""


def volumes_of(devices: list[BlockDevice]) -> list[BlockDevice]:
    """The devices that are volumes."""
    return [device for device in devices if device.destination_type == "volume" and not device.no_device]


def ensure_volume(
    api: ApiContext, ctx: Context, server: Server, device: BlockDevice, *, may_exist: bool
) -> dict[str, Any]:
    """The volume of a device, created from the device's source when there is none. Its creation may not be finished.

    may_exist: an earlier call may have created it.
    """
    if device.volume_id:
        return api.volumes.show(ctx, device.volume_id)
    if may_exist:
        found = _existing_volume(api, ctx, device)
        if found is not None:
            return found
    fields: dict[str, Any] = {"name": "", "metadata": {OUR_KEY: device.uuid}, "volume_type": device.volume_type}
    if device.source_type == "image":
        fields["imageRef"] = device.image_id
    elif device.source_type == "snapshot":
        fields["snapshot_id"] = device.snapshot_id
    if not api.settings.cross_az_attach:
        fields["availability_zone"] = server.availability_zone
    given = {key: value for key, value in fields.items() if value is not None}
    return api.volumes.create(ctx, size=device.volume_size or 1, **given)


def _existing_volume(api: ApiContext, ctx: Context, device: BlockDevice) -> dict[str, Any] | None:
    # Of two, every conductor chooses the same. Cinder reads the filter as a Python literal.
    found = api.volumes.list_volumes(ctx, metadata=repr({OUR_KEY: device.uuid}), sort="created_at:asc")
    return next((volume for volume in found if (volume.get("metadata") or {}).get(OUR_KEY) == device.uuid), None)


def keep_choice(devices: Iterable[BlockDevice], volumes: Mapping[str, dict[str, Any]]) -> Write:
    """SQL that stores the volumes of devices, by their uuid, so that later calls use these and no others."""
    chosen = {device.uuid: volumes[device.uuid]["id"] for device in devices if device.volume_id is None}

    def write(connection: Connection) -> None:
        for uuid, volume in chosen.items():
            block_devices.change(connection, uuid, volume_id=volume)

    return write


def delete_replaced(api: ApiContext, ctx: Context, database: Database, server: str, created: dict[str, str]) -> None:
    """Delete those volumes that were created for devices of a server which have other volumes now.

    created: the volumes by their device's uuid. Those that were deleted are removed from it.
    """
    chosen = {device.uuid: device.volume_id for device in block_devices.of(database, server)}
    for uuid, volume in list(created.items()):
        if chosen.get(uuid) not in (None, volume):
            api.volumes.delete(ctx, volume)
            del created[uuid]


def delete_unused(
    api: ApiContext, ctx: Context, volumes: Iterable[str], attachments: Iterable[str], used: Collection[str | None]
) -> None:
    """Delete volumes and attachments that were created for a server, except those with an id in `used`."""
    for attachment in attachments:
        if attachment not in used:
            api.volumes.delete_attachment(ctx, attachment)
    for volume in volumes:
        if volume not in used:
            api.volumes.delete(ctx, volume)


def attach(
    api: ApiContext, ctx: Context, server: Server, volume: str, device: str | None, *, may_exist: bool
) -> dict[str, Any]:
    """Attach a volume to a server's host. Returns the attachment with its connection_info.

    device: the name in the guest, like /dev/vdb. may_exist: an earlier call may have created the attachment.
    """
    if may_exist:
        for found in _attachments(api, volume, server.uuid):
            return connect(api, ctx, server, found["id"], device)
    return api.volumes.create_attachment(ctx, volume, server.uuid, connector=_connector(api, ctx, server, device))


def _attachments(api: ApiContext, volume: str, server: str) -> list[dict[str, Any]]:
    # without a user's context: that of an administrator may belong to another project than the volume
    return api.volumes.list_attachments(None, all_tenants=True, volume_id=volume, instance_id=server)


def connect(api: ApiContext, ctx: Context, server: Server, attachment: str, device: str | None) -> dict[str, Any]:
    """Connect an existing attachment to the server's host. Raises AttachmentNotFound."""
    return api.volumes.update_attachment(ctx, attachment, _connector(api, ctx, server, device))


def _connector(api: ApiContext, ctx: Context, server: Server, device: str | None) -> dict[str, Any]:
    """The volume connector of the server's host. Raises HostSilent."""
    connector = {"host": None} if server.host is None else connector_of(api, ctx, server.host).properties
    return connector | {"mountpoint": device} if device else connector


def connector_of(api: ApiContext, ctx: Context, host: str) -> Connector:
    """How a host reaches volumes and shares, from its agent. Raises HostSilent."""
    agent = api.agent_of(host)
    if agent is None or not agent.up:
        raise HostSilent(host=host)
    try:
        return api.bus.call(host_connector, ConnectorOf(host), to=agent.agent, ctx=ctx)
    except Unavailable as error:
        raise HostSilent(host=host) from error


def release(api: ApiContext, ctx: Context, server: str, devices: list[BlockDevice]) -> None:
    """Detach the volumes of a deleted server, and delete those with delete_on_termination.

    ctx: of the server's project. A volume that cannot be deleted, for example because it has snapshots, is logged.
    """
    for device in volumes_of(devices):
        volume = detach(api, ctx, server, device)
        if volume is not None and device.delete_on_termination:
            try:
                api.volumes.delete(ctx, volume)
            except VolumeUnusable as error:
                LOG.warning("Volume %s of server %s was to be deleted with it, but stays: %s", volume, server, error)


def remove_created(api: ApiContext, ctx: Context, server: str, devices: list[BlockDevice]) -> None:
    """Undo a build: detach all volumes, and delete those that the build created. Users' own volumes remain."""
    for device in volumes_of(devices):
        volume = detach(api, ctx, server, device)
        if volume is not None and device.source_type != "volume":
            api.volumes.delete(ctx, volume)


def detach(api: ApiContext, ctx: Context, server: str, device: BlockDevice) -> str | None:
    """Delete the server's attachments to the volume of a device. Returns the volume's id, None when there is none."""
    volume = device.volume_id
    if volume is None:
        found = _existing_volume(api, ctx, device)
        volume = found["id"] if found else None
    if volume is not None:
        for attachment in _attachments(api, volume, server):
            api.volumes.delete_attachment(ctx, attachment["id"])
    return volume


def disk_of(device: BlockDevice, attachment: dict[str, Any] | None = None) -> Disk:
    """The disk that a hypervisor gets for a device. Without an attachment it has the connection stored in the row."""
    known = json.loads(device.connection_info) if device.connection_info else None
    return Disk(
        source=device.source_type if device.destination_type == "local" else "volume",
        device=device.device_name,
        volume_id=device.volume_id,
        image_id=device.image_id,
        size=device.volume_size,
        boot_index=device.boot_index,
        bus=device.disk_bus,
        connection=known if attachment is None else attachment.get("connection_info"),
        tag=device.tag,
        format=device.guest_format,
    )


def connection_text(attachment: dict[str, Any]) -> str:
    """The connection_info of an attachment, as JSON for the table."""
    return json.dump_str(attachment.get("connection_info") or {})
