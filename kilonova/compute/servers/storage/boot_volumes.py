"""The Cinder calls of a server create request, and their rollback if the servers are not built.

The request reserves the user's volumes, so that nobody else attaches or deletes them. A new volume belongs to the
project of the token that creates it, so the workflow `build` creates volumes with the user's encrypted token. If no
encryption key is configured, the request creates them itself.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress

import msgspec

from kilonova.cells.cell_databases import API
from kilonova.clients.volumes import VolumeNotFound, VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.crash_safe_call import JournaledCall
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.compute.servers.storage.block_device_mapping import DeviceInvalid
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import build_requests as request_queries
from kilonova.db.queries.build_requests import BuildRequest
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.connection import Connection

LOG = logging.getLogger(__name__)


class DeleteVolumes(msgspec.Struct, frozen=True):
    """Parameters of the workflow `delete_volumes`, which cleans up the volumes of a server that was not built.

    devices: block devices whose volumes are released first.
    volumes: ids of user-provided volumes to delete.
    """

    volumes: tuple[str, ...]
    devices: tuple[BlockDevice, ...] = ()


def needs_cinder_calls(devices: Iterable[BlockDevice], *, creates: bool) -> bool:
    """Return whether a create request with these devices must reserve or create volumes in Cinder."""
    return any(device.volume_id or creates for device in block_device_volumes.select_volume_devices(devices))


def prepare(call: JournaledCall, build_requests: Sequence[BuildRequest], *, creates: bool) -> None:
    """Reserve the user's volumes for new servers, then let the paused `boot` workflow run.

    creates: also create the new volumes. Raises DeviceInvalid, RequestHoldTimeout and Cinder's errors, after removing
    the build requests.
    """
    api, ctx = call.api, call.ctx

    def release_for_deleted(connection: Connection) -> None:
        existing = request_queries.get_mappings(connection, [request.server.uuid for request in build_requests])
        for request in build_requests:
            if request.server.uuid not in existing:
                release_volumes_later(connection, api, ctx, request.server, request.devices, deleted=True)

    def remove(connection: Connection) -> None:
        for request in build_requests:
            if request_queries.delete_request(connection, request.server.uuid):
                request_queries.delete_unscheduled(connection, request.server.uuid)
            release_volumes_later(connection, api, ctx, request.server, request.devices)

    try:
        with call.keep_hold():
            _reserve_and_create(api, ctx, build_requests, creates=creates)
        call.proceed(call.get_params(msgspec.Struct), release_for_deleted)
    except KilonovaError as error:
        if not isinstance(error, Unavailable):  # release now, so the volumes are available when we respond
            with suppress(KilonovaError):
                block_device_volumes.release_volumes(
                    api,
                    _build_owner_context(build_requests[0].server, ctx),
                    build_requests[0].server.uuid,
                    build_requests[0].devices,
                )
        call.finish(remove)
        raise


def _reserve_and_create(
    api: ApiContext, ctx: Context, build_requests: Sequence[BuildRequest], *, creates: bool
) -> None:
    """Reserve the user's volumes for the first server, and create the new volumes if `creates` is set.

    Cinder reserves a multiattach volume for one server at a time, so the other servers reserve it during their builds.
    """
    for device in block_device_volumes.select_volume_devices(build_requests[0].devices):
        if device.volume_id:
            try:
                api.volumes.create_attachment(ctx, device.volume_id, build_requests[0].server.uuid)
            except (VolumeNotFound, VolumeUnusable) as error:
                raise DeviceInvalid(why=error.text) from None
    for request in build_requests if creates else ():
        for device in block_device_volumes.select_new_volume_devices(request.devices):
            block_device_volumes.create(api, ctx, request.server, device)


def _build_owner_context(server: Server, ctx: Context) -> Context:
    return Context(user_id=server.user_id, project_id=server.project_id, request_id=ctx.request_id, overwrite=False)


def release_volumes(
    api: ApiContext, ctx: Context, server: Server, devices: Sequence[BlockDevice], *, unless_used: bool = False
) -> None:
    """Detach the volumes of a server that will not be built, and delete the volumes created for it.

    If that cannot finish now, a workflow completes it later. unless_used: see `block_device_volumes.release_volumes`.
    """
    try:
        owner = _build_owner_context(server, ctx)
        if block_device_volumes.release_volumes(api, owner, server.uuid, devices, unless_used=unless_used):
            return
    except KilonovaError as error:
        LOG.warning("Failed to release the volumes of server %s; will retry: %s", server.uuid, error.text)
    with api.cells.api.write() as connection:
        release_volumes_later(connection, api, ctx, server, devices)


def release_volumes_later(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    server: Server,
    devices: Iterable[BlockDevice],
    *,
    deleted: bool = False,
) -> None:
    """Journal a `delete_volumes` workflow in the API database to release the volumes of an unbuilt server.

    deleted: the user deleted the server, so delete_on_termination applies.
    """
    volume_devices = tuple(block_device_volumes.select_volume_devices(devices))
    if volume_devices:
        to_delete = tuple(
            device.volume_id
            for device in volume_devices
            if deleted and device.volume_id and device.delete_on_termination
        )
        params, owner = DeleteVolumes(to_delete, volume_devices), _build_owner_context(server, ctx)
        workflow = NewWorkflow(ids.new_uuid(), "delete_volumes", server.uuid, params, owner.to_message())
        journal.insert(connection, api.database(API)[1], workflow)
        connection.after_commit.append(lambda: wake(api, API, workflow.id, ctx))
