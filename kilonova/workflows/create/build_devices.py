"""The step `block_devices` of workflow `build`: creates and attaches the volumes of a server."""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec

from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import second_guest
from kilonova.compute.servers.storage import block_device_volumes, boot_volumes
from kilonova.compute.servers.storage.block_device_volumes import CREATING_STATUSES
from kilonova.core.errors import KilonovaError
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import block_devices, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.create.build_parameters import BuildRun, BuildState, get_server, is_repeated
from kilonova.workflows.engine.step import Done, Outcome, Parked, Write
from kilonova.workflows.steps import disks, user_token


class VolumeCreationFailed(KilonovaError):
    """A volume that the server needs did not become available."""

    status, code, message = 500, "volume_not_made", "Build failed: volume {volume} is {state}, not available."


class NoUserToken(KilonovaError):
    """The user's token is unavailable: an older API release accepted the request, or it cannot be decrypted."""

    code = "no_user_token"
    message = "A new volume needs the request's token, which is not available. Create the server again."


def finish_without_volumes(api: ApiContext, run: BuildRun) -> Done[BuildState] | None:
    """Finish the step `block_devices` at once for a server without volumes. Returns None if it has volumes."""
    if run.params.has_volumes:
        return None
    mapped = block_devices.list_for_server(api.cells.database(run.database), run.subject)
    return Done(BuildState(disks=tuple(disks.to_disk(device, None) for device in mapped)))


def prepare_devices(api: ApiContext, run: BuildRun) -> Outcome[BuildState]:
    """Create the missing volumes, wait until all are available, and attach them."""
    database = api.cells.database(run.database)
    mapped = block_devices.list_for_server(database, run.subject)
    volume_devices = block_device_volumes.select_volume_devices(mapped)
    if not volume_devices:
        return Done(BuildState(disks=tuple(disks.to_disk(device, None) for device in mapped)))
    server = get_server(api, run)
    may_exist = is_repeated(run) or "volumes" in run.notes or run.order.sealed_token is None
    if "volumes" not in run.notes:
        run.note("volumes", True)
    created: dict[str, str] = {}  # by the device's uuid
    attached: list[str] = []
    run.on_lease_lost(lambda: disks.delete_replaced(api, database, run.subject, created))
    run.on_lease_lost(
        lambda: disks.delete_unused(api, run.ctx, created.values(), attached, _get_used_ids(run)), at_end=True
    )
    volumes: dict[str, dict[str, Any]] = {}
    for device in volume_devices:
        volume = volumes[device.uuid] = _get_or_create_volume(api, run, server, device, may_exist=may_exist)
        if device.volume_id is None:
            created[device.uuid] = volume["id"]
        if device.source_type == "volume":
            second_guest.check_volume(api, run.subject, volume["id"])
        if volume["status"] not in ("available", "in-use", "reserved", "attaching", *CREATING_STATUSES):
            raise VolumeCreationFailed(volume=volume["id"], state=volume["status"])
    for volume in volumes.values():
        if volume["status"] in CREATING_STATUSES or not _reserve_multiattach(api, run, volume):
            interval = api.settings.block_device_allocate_retries_interval
            if run.elapsed > api.settings.block_device_allocate_retries * interval:
                raise VolumeCreationFailed(volume=volume["id"], state=volume["status"])
            pause = min(interval, 0.05 + run.elapsed, 0.25 + run.elapsed / 8)
            return Parked((), pause, disks.store_volume_ids(volume_devices, volumes))
    return _attach_volumes(api, run, server, mapped, volumes, attached, may_exist=may_exist)


def _get_or_create_volume(
    api: ApiContext, run: BuildRun, server: Server, device: BlockDevice, *, may_exist: bool
) -> dict[str, Any]:
    """Return the volume of a block device, creating it if necessary.

    may_exist: the API request or an earlier call of the step may have created the volume already.
    """
    if device.volume_id:
        return api.volumes.show(run.ctx, device.volume_id)
    if may_exist and (volume := block_device_volumes.find_created_volume(api, run.ctx, device)) is not None:
        return volume
    with user_token.as_user(api, run) as user:
        if user.auth_token is None:
            raise NoUserToken
        return block_device_volumes.create(api, user, server, device)


def _reserve_multiattach(api: ApiContext, run: BuildRun, volume: dict[str, Any]) -> bool:
    """Reserve a multiattach volume. Returns False while the volume service attaches it to another server."""
    if not volume.get("multiattach") or block_device_volumes.list_attachments(api, volume["id"], run.subject):
        return True
    try:
        api.volumes.create_attachment(run.ctx, volume["id"], run.subject)
    except VolumeUnusable:
        return False
    return True


def _attach_volumes(
    api: ApiContext,
    run: BuildRun,
    server: Server,
    mapped: list[BlockDevice],
    volumes: dict[str, dict[str, Any]],
    attached: list[str],
    *,
    may_exist: bool,
) -> Done[BuildState]:
    def attach(device: BlockDevice) -> tuple[str, dict[str, Any]]:
        volume = volumes[device.uuid]
        reserved = may_exist or device.source_type == "volume" or bool(volume.get("multiattach"))
        attachment = disks.attach(api, run.ctx, server, volume["id"], device.device_name, may_exist=reserved)
        attached.append(attachment["id"])
        return device.uuid, attachment

    attachments = dict(api.call_all([partial(attach, device) for device in mapped if device.uuid in volumes]))
    resolved = [
        msgspec.structs.replace(device, volume_id=volumes[device.uuid]["id"]) if device.uuid in volumes else device
        for device in mapped
    ]
    documents = [disks.to_disk(device, attachments.get(device.uuid)) for device in resolved]
    summaries = [
        {"id": volumes[device.uuid]["id"], "delete_on_termination": device.delete_on_termination}
        for device in mapped
        if device.uuid in volumes
    ]

    def write(connection: Connection) -> None:
        for uuid, attachment in attachments.items():
            block_devices.update(
                connection,
                uuid,
                volume_id=volumes[uuid]["id"],
                attachment_id=attachment["id"],
                connection_info=disks.dump_connection_info(attachment),
            )
        servers.update(connection, run.subject, {"attachments": summaries})

    return Done(BuildState(disks=tuple(documents), attachments=tuple(attached)), write)


def _get_used_ids(run: BuildRun) -> set[str | None]:
    """Return the ids of the volumes and attachments that the server uses."""
    return {*run.state.attachments, *(disk.volume_id for disk in run.state.disks)}


def undo_devices(api: ApiContext, run: BuildRun) -> Done[BuildState]:
    """Roll back a build attempt: detach the server's volumes, and delete the volumes that the attempt created.

    Volumes created earlier by the API request are kept for the attempt on the next host, because the build cannot
    recreate them.
    """
    volume_devices = block_device_volumes.select_volume_devices(
        block_devices.list_for_server(api.cells.database(run.database), run.subject)
    )
    if not volume_devices:
        return Done()
    deleted = block_device_volumes.select_new_volume_devices(volume_devices) if run.order.sealed_token else []
    for device in volume_devices:
        if device not in deleted:
            block_device_volumes.detach(api, run.ctx, run.subject, device)
    finished = block_device_volumes.release_volumes(api, run.ctx, run.subject, deleted)

    def write(connection: Connection) -> None:
        for device in volume_devices:
            block_devices.update(connection, device.uuid, attachment_id=None, connection_info=None)
        for device in deleted if finished else ():  # the others are left to `release_volumes`
            block_devices.update(connection, device.uuid, volume_id=None)
        servers.update(connection, run.subject, {"attachments": []})

    return Done(write=write)


def release_volumes(api: ApiContext, run: BuildRun) -> Write:
    """Release a server's volumes after its last build attempt has failed.

    This covers the volumes that the API request reserved or created. It also covers volumes that the rollback of an
    attempt failed to delete.
    """
    database = api.cells.database(run.database)
    server = servers.get(database, run.subject, deleted=True) if run.params.has_volumes else None
    mapped = block_devices.list_for_server(database, run.subject) if server is not None else []
    if server is not None:
        boot_volumes.release_volumes(api, run.ctx, server, mapped)

    def write(connection: Connection) -> None:
        for device in block_device_volumes.select_new_volume_devices(mapped):
            block_devices.update(connection, device.uuid, volume_id=None)

    return write
