"""Creation, lookup and release of the volumes of a server's block devices, for requests and workflows.

All operations except `create` are idempotent: a volume created for a block device has the device's UUID in its
metadata, and an attachment is found by its server and volume.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kilonova.clients.rest import Doc
from kilonova.clients.volumes import VolumeNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.server import BlockDevice, Server

DEVICE_METADATA_KEY: Final = "kilonova_device"
"""Metadata key that marks a volume as created for a block device. Its value is the device's uuid."""
CREATING_STATUSES: Final = ("creating", "downloading")


def select_volume_devices(devices: Iterable[BlockDevice]) -> list[BlockDevice]:
    """Return the devices that are volumes."""
    return [device for device in devices if device.destination_type == "volume" and not device.no_device]


def select_new_volume_devices(devices: Iterable[BlockDevice]) -> list[BlockDevice]:
    """Return the block devices for which a new volume must be created."""
    return [device for device in select_volume_devices(devices) if device.source_type != "volume"]


def create(api: ApiContext, user: Context, server: Server, device: BlockDevice) -> Doc:
    """Start creating the Cinder volume of a block device.

    user: a request context with a token, whose project will own the volume.
    """
    fields: Doc = {
        "name": f"{server.uuid}-blank-vol" if device.source_type == "blank" else "",
        "description": "",
        "metadata": {DEVICE_METADATA_KEY: device.uuid},
        "volume_type": device.volume_type,
    }
    if device.source_type == "image":
        fields["imageRef"] = device.image_id
    elif device.source_type == "snapshot":
        fields["snapshot_id"] = device.snapshot_id
    if not api.settings.cross_az_attach:
        fields["availability_zone"] = server.availability_zone
    return api.volumes.create(user, size=device.volume_size or 1, **fields)


def find_created_volume(api: ApiContext, owner: Context, device: BlockDevice) -> Doc | None:
    """Return the volume created for a block device, unless it is being deleted.

    owner: a context of the server's project.
    """
    # Sorted, so that all conductors pick the same duplicate. Cinder parses the filter as a Python literal.
    candidates = api.volumes.list_volumes(
        owner, metadata=repr({DEVICE_METADATA_KEY: device.uuid}), sort="created_at:asc"
    )
    matching = (
        volume for volume in candidates if (volume.get("metadata") or {}).get(DEVICE_METADATA_KEY) == device.uuid
    )
    return next((volume for volume in matching if volume["status"] != "deleting"), None)


def list_attachments(api: ApiContext, volume: str, server: str) -> list[Doc]:
    """Return the attachments of a volume to a server."""
    # without a user's context: that of an administrator may belong to another project than the volume
    return api.volumes.list_attachments(None, all_tenants=True, volume_id=volume, instance_id=server)


def detach(api: ApiContext, owner: Context, server: str, device: BlockDevice) -> str | None:
    """Delete a server's Cinder attachments to a block device's volume; return the volume's id, or None if none."""
    volume = device.volume_id
    if volume is None:
        created = find_created_volume(api, owner, device)
        volume = created["id"] if created else None
    if volume is not None:
        for attachment in list_attachments(api, volume, server):
            api.volumes.delete_attachment(owner, attachment["id"])
    return volume


def release_volumes(
    api: ApiContext, owner: Context, server: str, devices: Iterable[BlockDevice], *, unless_used: bool = False
) -> bool:
    """Detach the volumes of a server that will not be built, and delete the volumes created for it.

    unless_used: the records say that no host was ever chosen. A completed attachment then shows that they are older
    than a guest, which keeps its volumes.

    Returns False if a volume is still being created, as Cinder cannot delete it until that finishes.
    """
    finished, devices = True, select_volume_devices(devices)
    if unless_used and devices:
        attachments = api.volumes.list_attachments(None, all_tenants=True, instance_id=server)
        if any(attachment["status"] == "attached" for attachment in attachments):
            return True
    for device in devices:
        volume = detach(api, owner, server, device)
        if volume is not None and device.source_type != "volume":
            finished &= delete_created(api, volume)
    return finished


def delete_created(api: ApiContext, volume: str) -> bool:
    """Start deleting a volume unless it is already being deleted; return False if it is still being created."""
    try:
        status = api.volumes.show(None, volume)["status"]
    except VolumeNotFound:
        return True
    if status not in (*CREATING_STATUSES, "deleting"):
        api.volumes.delete(None, volume)
    return status not in CREATING_STATUSES
