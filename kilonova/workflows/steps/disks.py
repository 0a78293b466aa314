"""Helpers that connect a server's volumes to its host and release them. All are idempotent."""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Any

from kilonova.bus.calls import Connector, GetConnector, host_connector
from kilonova.bus.guest import Disk
from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage.block_device_volumes import (
    delete_created,
    detach,
    list_attachments,
    select_volume_devices,
)
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError, TryAgain, Unavailable
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import block_devices
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.workflows.engine.step import AnyRun, Write
from kilonova.workflows.evidence import history

LOG = logging.getLogger(__name__)


class HostUnreachable(Unavailable):
    """The host's agent did not respond to a request for its volume connector. Another host may be tried."""

    code, message = "host_silent", "The agent of the server's host does not answer."
    retriable = True
    is_outage = True


def store_volume_ids(devices: Iterable[BlockDevice], volumes: Mapping[str, dict[str, Any]]) -> Write:
    """Return the SQL callback that stores the ids of new volumes in their block devices, so that retries reuse them.

    volumes: the volumes by block device uuid.
    """
    volume_ids = {device.uuid: volumes[device.uuid]["id"] for device in devices if device.volume_id is None}

    def write(connection: Connection) -> None:
        for uuid, volume in volume_ids.items():
            block_devices.update(connection, uuid, volume_id=volume)

    return write


def delete_replaced(api: ApiContext, database: Database, server: str, created: dict[str, str]) -> None:
    """Delete newly created volumes that the server does not use, because their block devices name other volumes.

    created: the new volumes' ids by block device uuid. Deleted volumes are removed from this dict.
    """
    volume_ids = {device.uuid: device.volume_id for device in block_devices.list_for_server(database, server)}
    for uuid, volume in list(created.items()):
        if volume_ids.get(uuid) not in (None, volume):
            _delete_unused_volume(api, volume)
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
            _delete_unused_volume(api, volume)


def _delete_unused_volume(api: ApiContext, volume: str) -> None:
    if not delete_created(api, volume):
        raise TryAgain(f"Volume {volume} is still being created.")


def attach(
    api: ApiContext, ctx: Context, server: Server, volume: str, device: str | None, *, may_exist: bool
) -> dict[str, Any]:
    """Attach a volume to a server's host. Returns the attachment with its connection_info.

    device: the name in the guest, like /dev/vdb.
    may_exist: the request or an earlier call may have created the attachment. For a server without a host the volume is
        only reserved.
    """
    existing = list_attachments(api, volume, server.uuid) if may_exist else []
    if not existing:
        try:
            return create_attachment(api, ctx, volume, server.uuid, _get_server_connector(api, ctx, server, device))
        except VolumeUnusable:  # a conductor that has lost the workflow may just have created it
            existing = list_attachments(api, volume, server.uuid) if may_exist else []
            if not existing:
                raise
    return connect(api, ctx, server, existing[0]["id"], device)


def create_attachment(
    api: ApiContext, ctx: Context, volume: str, server: str, connector: dict[str, Any] | None = None
) -> dict[str, Any]:
    """Create an attachment. Raises TryAgain while the volume is being extended, so that the step is retried."""
    try:
        return api.volumes.create_attachment(ctx, volume, server, connector=connector)
    except VolumeUnusable as error:
        if re.search(r"\bextending\b", error.text):  # Cinder has no error codes, and the status may be gone already
            raise TryAgain(f"Volume {volume} is being extended.") from error
        raise


def connect(api: ApiContext, ctx: Context, server: Server, attachment: str, device: str | None) -> dict[str, Any]:
    """Connect an existing attachment to the server's host, if it has a host.

    Raises AttachmentNotFound if the attachment is gone.
    """
    connector = _get_server_connector(api, ctx, server, device)
    if connector is None:
        return api.volumes.show_attachment(ctx, attachment)
    return api.volumes.update_attachment(ctx, attachment, connector)


def complete(api: ApiContext, run: AnyRun, attachment: str) -> None:
    """Set a connected attachment's volume to "in-use".

    After a restore, the volume service may lack the attachment, or its connection. A reconciler then repairs it.
    """
    if not history.is_restored(run.epoch):
        api.volumes.complete_attachment(run.ctx, attachment)
        return
    with suppress(KilonovaError):
        if api.volumes.show_attachment(run.ctx, attachment)["status"] == "attaching":
            api.volumes.complete_attachment(run.ctx, attachment)


def _get_server_connector(api: ApiContext, ctx: Context, server: Server, device: str | None) -> dict[str, Any] | None:
    """Return the volume connector of the server's host, or None without a host. Raises HostUnreachable."""
    if server.host is None:
        return None
    connector = get_connector(api, ctx, server.host).properties
    return connector | {"mountpoint": device} if device else connector


def get_connector(api: ApiContext, ctx: Context, host: str) -> Connector:
    """Ask a host's agent for its connector to volumes and shares. Raises HostUnreachable if it does not respond."""
    agent = api.agent_of(host)
    if agent is None or not agent.up:
        raise HostUnreachable(host=host)
    try:
        return api.bus.call(host_connector, GetConnector(host), to=agent.agent, ctx=ctx)
    except Unavailable as error:
        raise HostUnreachable(host=host) from error


def release(api: ApiContext, ctx: Context, server: str, devices: list[BlockDevice]) -> None:
    """Detach the volumes of a deleted server, and delete those with delete_on_termination.

    ctx: of the server's project. A volume that cannot be deleted, for example because it has snapshots, is logged.
    """
    for device in select_volume_devices(devices):
        volume = detach(api, ctx, server, device)
        if volume is not None and device.delete_on_termination:
            try:
                api.volumes.delete(ctx, volume)
            except VolumeUnusable as error:
                LOG.warning("Volume %s of server %s was to be deleted with it, but stays: %s", volume, server, error)


def to_disk(device: BlockDevice, attachment: dict[str, Any] | None = None) -> Disk:
    """Convert a block device to the `Disk` that hypervisor drivers receive.

    Without `attachment`, the disk has the connection_info that is stored in the block device.
    """
    stored = json.loads(device.connection_info) if device.connection_info else None
    return Disk(
        source=device.source_type if device.destination_type == "local" else "volume",
        device=device.device_name,
        volume_id=device.volume_id,
        image_id=device.image_id,
        size=device.volume_size,
        boot_index=device.boot_index,
        bus=device.disk_bus,
        connection=stored if attachment is None else attachment.get("connection_info"),
        tag=device.tag,
        format=device.guest_format,
        device_type=device.device_type,
        file_name=device.file_name,
    )


def dump_connection_info(attachment: dict[str, Any]) -> str:
    """Return the connection_info of a volume attachment as JSON, as it is stored in the block device."""
    return json.dump_str(attachment.get("connection_info") or {})
