"""Repair functions of the `volumes` reconciler. Each rechecks the problem, and returns whether it repaired it."""

from __future__ import annotations

import logging

from kilonova.cells.cell_databases import Cell
from kilonova.clients.rest import Doc
from kilonova.clients.volumes import VolumeNotFound, VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import lookup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.storage.block_device_volumes import list_attachments
from kilonova.compute.servers.storage.volume_attachments import VolumeParams
from kilonova.conductor.reconcilers import leak_evidence
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers, is_gone
from kilonova.core import states
from kilonova.core.context import Context, service_context
from kilonova.core.errors import Conflict
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import block_devices, servers
from kilonova.db.queries.reconciliation import VolumeAttachmentRow
from kilonova.workflows.steps import disks

LOG = logging.getLogger(__name__)

_FAULT = "Its root volume {volume} is gone, or another server's."


def delete_attachment(api: ApiContext, attachment: Doc) -> bool:
    """Delete a volume attachment that none of its server's block devices refers to."""
    uuid = attachment["instance"]
    idle = find_idle_servers(api, [uuid])
    if uuid not in idle:
        return False
    for cell in () if is_gone(idle[uuid]) else api.cells:
        if any(
            device.attachment_id == attachment["id"] for device in block_devices.list_for_server(cell.database, uuid)
        ):
            return False
    deleted = api.volumes.delete_attachment(None, attachment["id"])
    leak_evidence.forget_unreleased(api, uuid, attachment["id"])
    return deleted


def complete(api: ApiContext, attachment: Doc) -> bool:
    """Mark a Cinder attachment as complete, for a guest that already has the disk."""
    uuid = attachment["instance"]
    try:
        found = lookup.find(api, service_context(overwrite=False), uuid)
    except lookup.ServerNotFound:
        return False
    devices = [
        candidate for candidate in lookup.list_block_devices(api, found) if candidate.attachment_id == attachment["id"]
    ]
    if not devices or uuid not in find_idle_servers(api, [uuid]):
        return False
    disks.connect(api, _get_owner_context(found.server), found.server, attachment["id"], devices[0].device_name)
    api.volumes.complete_attachment(None, attachment["id"])
    return True


def can_roll_back(api: ApiContext, volume: str) -> bool:
    """Return whether all servers that the volume is attached to exist in a cell and are idle."""
    attached = api.volumes.list_attachments(None, all_tenants=True, volume_id=volume)
    uuids = {row["instance"] for row in attached if row.get("instance")}
    return bool(uuids) and {uuid for uuid, row in find_idle_servers(api, uuids).items() if row is not None} == uuids


def roll_back(api: ApiContext, volume: str) -> bool:
    """Reset a volume from "detaching" to "in-use" if no workflow is detaching it."""
    if not can_roll_back(api, volume):
        return False
    api.volumes.roll_detaching(None, volume)
    return True


def restore(api: ApiContext, cell: Cell, row: VolumeAttachmentRow) -> bool:
    """Give a block device whose attachment is missing the one that its host has, or else a new one."""
    server_and_device = _find_idle_device(api, cell, row)
    try:
        return server_and_device is not None and _attach(api, cell, *server_and_device)
    except (VolumeNotFound, VolumeUnusable) as error:
        LOG.warning("Volume %s could not be attached to server %s again: %s", row.volume, row.server, error.text)
        return False


def _find_idle_device(api: ApiContext, cell: Cell, row: VolumeAttachmentRow) -> tuple[Server, BlockDevice] | None:
    """Return the server and its block device, or None if the device has changed or the server is not idle."""
    server = servers.get(cell.database, row.server)
    if server is None or row.server not in find_idle_servers(api, [row.server]):
        return None
    devices = block_devices.list_for_server(cell.database, row.server)
    return next(
        (
            (server, candidate)
            for candidate in devices
            if (candidate.uuid, candidate.attachment_id) == (row.device, row.attachment)
        ),
        None,
    )


def _attach(api: ApiContext, cell: Cell, server: Server, device: BlockDevice) -> bool:
    volume, owner = device.volume_id or "", _get_owner_context(server)
    listed = list_attachments(api, volume, server.uuid)
    for row in listed:
        if row["status"] == "attaching":  # only a complete attachment shows its host, and allows another
            api.volumes.complete_attachment(None, row["id"])
    shown = [row for row in api.volumes.show(None, volume)["attachments"] if row["server_id"] == server.uuid]
    if own := [row["attachment_id"] for row in shown if row.get("host_name") == server.host]:
        attachment = api.volumes.show_attachment(None, own[0])
    else:  # that of another host is deleted later, if that host has no guest
        if reserved := [row["id"] for row in listed if row["status"] == "reserved"]:
            attachment = disks.connect(api, owner, server, reserved[0], device.device_name)
        else:
            attachment = disks.attach(api, owner, server, volume, device.device_name, may_exist=False)
        api.volumes.complete_attachment(None, attachment["id"])
    with cell.database.write() as connection:
        block_devices.update(
            connection,
            device.uuid,
            attachment_id=attachment["id"],
            connection_info=disks.dump_connection_info(attachment),
        )
    return True


def remove_lost(api: ApiContext, cell: Cell, row: VolumeAttachmentRow) -> bool:
    """Repair a server's block device whose volume is lost.

    If it is the root volume, the server goes to ERROR. Any other volume is detached.
    """
    if (server_and_device := _find_idle_device(api, cell, row)) is None:
        return False
    server, device = server_and_device
    if device.boot_index == 0:
        with cell.database.write() as connection:
            if not servers.update(connection, server.uuid, {"vm_state": states.ERROR}, version=server.version):
                return False
            servers.add_fault(connection, server.uuid, 500, _FAULT.format(volume=device.volume_id), "", server.host)
        return True
    try:
        start_action(
            api, _get_owner_context(server), FoundServer(server, cell.uuid), "detach-volume", VolumeParams(device)
        )
    except Conflict:
        return False
    return True


def _get_owner_context(server: Server) -> Context:
    return Context(user_id=server.user_id, project_id=server.project_id, overwrite=False)
