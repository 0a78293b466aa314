"""What a request for new servers does in the volume service, and how that is undone if they are not built.

The request reserves the user's volumes, so that nobody else takes or deletes them. New volumes belong to the project of
the token that creates them: the workflow `build` creates them with the user's sealed token, or, without a key to seal
it, the request does.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress

import msgspec

from kilonova.cells.cells import API
from kilonova.clients.volumes import VolumeNotFound, VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.journaled_call import JournaledCall
from kilonova.compute.servers import device_volumes
from kilonova.compute.servers.device_syntax import DeviceInvalid
from kilonova.compute.waking import wake
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import journal, requests
from kilonova.db.queries.new_workflow import NewWorkflow
from kilonova.db.queries.requests import BuildRequest
from kilonova.sql.connection import Connection

LOG = logging.getLogger(__name__)


class DeleteVolumes(msgspec.Struct, frozen=True):
    """Parameters of the workflow `delete_volumes`. devices: to give back first. volumes: of the user, to delete."""

    volumes: tuple[str, ...]
    devices: tuple[BlockDevice, ...] = ()


def has_work(devices: Iterable[BlockDevice], *, creates: bool) -> bool:
    """Return whether `prepare` calls the volume service."""
    return any(device.volume_id or creates for device in device_volumes.volumes_of(devices))


def prepare(call: JournaledCall, made: Sequence[BuildRequest], *, creates: bool) -> None:
    """Reserve the user's volumes, and let the workflow `boot` run. creates: also create the other volumes.

    Raises DeviceInvalid, RequestOverdue and the errors of the volume service. The servers are removed then.
    """
    api, ctx = call.api, call.ctx

    def give_back_deleted(connection: Connection) -> None:
        there = requests.mappings(connection, [request.server.uuid for request in made])
        for request in made:
            if request.server.uuid not in there:
                give_back_later(connection, api, ctx, request.server, request.devices, deleted=True)

    def remove(connection: Connection) -> None:
        for request in made:
            if requests.drop_request(connection, request.server.uuid):
                requests.forget(connection, request.server.uuid)
            give_back_later(connection, api, ctx, request.server, request.devices)

    try:
        with call.renewed():
            _reserve_and_create(api, ctx, made, creates=creates)
        call.go_on(call.params(msgspec.Struct), give_back_deleted)
    except KilonovaError as error:
        if not isinstance(error, Unavailable):  # the user finds the volumes available once the response is there
            with suppress(KilonovaError):
                device_volumes.give_back(api, _owner(made[0].server, ctx), made[0].server.uuid, made[0].devices)
        call.finish(remove)
        raise


def _reserve_and_create(api: ApiContext, ctx: Context, made: Sequence[BuildRequest], *, creates: bool) -> None:
    """Cinder reserves a multiattach volume for one server at a time, so the others take it in their builds."""
    for device in device_volumes.volumes_of(made[0].devices):
        if device.volume_id:
            try:
                api.volumes.create_attachment(ctx, device.volume_id, made[0].server.uuid)
            except (VolumeNotFound, VolumeUnusable) as error:
                raise DeviceInvalid(why=error.text) from None
    for request in made if creates else ():
        for device in device_volumes.to_create(request.devices):
            device_volumes.create(api, ctx, request.server, device)


def _owner(server: Server, ctx: Context) -> Context:
    return Context(user_id=server.user_id, project_id=server.project_id, request_id=ctx.request_id, overwrite=False)


def give_back(api: ApiContext, ctx: Context, server: Server, devices: Sequence[BlockDevice]) -> None:
    """Give back the volumes of a server that is not built. A workflow does what cannot be done at once."""
    try:
        if device_volumes.give_back(api, _owner(server, ctx), server.uuid, devices):
            return
    except KilonovaError as error:
        LOG.warning("The volumes of server %s are given back later: %s", server.uuid, error.text)
    with api.cells.api.write() as connection:
        give_back_later(connection, api, ctx, server, devices)


def give_back_later(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    server: Server,
    devices: Iterable[BlockDevice],
    *,
    deleted: bool = False,
) -> None:
    """Journal that workflow in the API database. deleted: the server was deleted, so delete_on_termination applies."""
    wanted = tuple(device_volumes.volumes_of(devices))
    if wanted:
        doomed = tuple(one.volume_id for one in wanted if deleted and one.volume_id and one.delete_on_termination)
        params, owner = DeleteVolumes(doomed, wanted), _owner(server, ctx)
        new = NewWorkflow(ids.new_uuid(), "delete_volumes", server.uuid, params, owner.to_message())
        journal.insert(connection, api.database(API)[1], new)
        connection.after_commit.append(lambda: wake(api, API, new.id, ctx))
