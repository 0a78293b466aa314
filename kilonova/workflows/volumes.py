"""Workflows `attach_volume` and `detach_volume`, in the server's cell.

The API request has already reserved the volume, or set it to "detaching"
(`compute.servers.storage.volume_attachments`). For a server without a host only the rows and the attachment change, and
its next host connects the volume.
"""

from __future__ import annotations

from contextlib import suppress

import msgspec

from kilonova.bus.guest import Disk
from kilonova.bus.guest_commands import CommandId, DeviceChange, guest_device
from kilonova.clients.volumes import VolumeNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import second_guest
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.compute.servers.storage.volume_attachments import VolumeParams
from kilonova.core.errors import KilonovaError
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices, servers
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    CommandFailed,
    Done,
    Failure,
    Outcome,
    Parked,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import agent_commands, disks, unreleased_resources
from kilonova.workflows.steps.preempt import wait_for_workflows
from kilonova.workflows.steps.request_guard import require_response
from kilonova.workflows.swap_volume import COPY_S

_UNPLUG_S = 600.0
_WAITED = "waited_s"


class VolumeState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `attach_volume`.

    attachment: the volume attachment's id.
    disk: the volume in the form that the hypervisor driver receives.
    """

    attachment: str = ""
    disk: Disk | None = None


VolumeRun = Run[VolumeParams, VolumeState]


@declare
def attach_volume() -> Workflow[VolumeParams, VolumeState]:
    """Attach a volume to a server. After a failure the volume is detached and available again."""
    return Workflow(
        "attach_volume",
        VolumeParams,
        VolumeState,
        (
            Step(
                "connect",
                require_response(agent_commands.retry_while_unreachable(connect, _get_host)),
                disconnect,
                why="The undo removes the attachment, also one that the request made and could not report.",
                tries=TRIES,
            ),
            Step(
                "plug",
                command(guest_device, build=_build_plug_request, host=_get_host, seconds=600),
                NOTHING,
                why="A guest that does not take the disk is unchanged, so there is nothing to undo.",
            ),
            Step(
                "complete",
                complete,
                NOTHING,
                why="The guest has the disk now. If the volume service does not answer, a reconciler completes this.",
                tries=10,
            ),
        ),
        last_return="plug",
        on_done=on_attach_done,
        on_failed=on_attach_failed,
        on_error=on_attach_error,
    )


@declare
def detach_volume() -> Workflow[VolumeParams, VolumeState]:
    """Detach a volume from a server. After a failure it stays attached, and returns to "in-use"."""
    return Workflow(
        "detach_volume",
        VolumeParams,
        VolumeState,
        (
            Step(
                "unplug",
                require_response(unplug),
                undo_unplug,
                why="The guest writes its last data before the volume service disconnects the volume. If the volume is "
                "being swapped, the step first waits for the end of the swap. The undo gives the disk back, because a "
                "guest that has started in the meantime lacks it.",
            ),
            Step(
                "disconnect",
                disconnect,
                NOTHING,
                why="The guest has lost the disk. If the volume service does not answer, a reconciler disconnects it.",
                tries=10,
            ),
        ),
        last_return="unplug",
        on_done=on_detach_done,
        on_failed=on_detach_failed,
        on_error=on_detach_error,
    )


def _get_host(run: VolumeRun) -> str | None:
    return run.order.host


def connect(api: ApiContext, run: VolumeRun) -> Done[VolumeState]:
    """Connect the volume attachment that the API request has created to the server's host."""
    device = run.params.device
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        raise VolumeNotFound(volume=device.volume_id)
    second_guest.check_volume(api, run.subject, device.volume_id or "")  # the request may have seen outdated records
    attachment = disks.connect(api, run.ctx, server, device.attachment_id or "", device.device_name)

    def write(connection: Connection) -> None:
        block_devices.update(
            connection,
            device.uuid,
            attachment_id=attachment["id"],
            connection_info=disks.dump_connection_info(attachment),
        )

    return Done(VolumeState(attachment["id"], disks.to_disk(device, attachment)), write)


def unplug(api: ApiContext, run: VolumeRun) -> Outcome[VolumeState]:
    """Wait for a swap or a lost detach of the volume, and remove the disk from the guest."""
    if run.params.after and _WAITED not in run.notes:
        waiting = wait_for_workflows(lambda run: run.params.after, 2 * COPY_S)(api, run)
        if isinstance(waiting, Parked):
            return waiting
        run.note(_WAITED, run.elapsed)
    seconds = run.notes.get(_WAITED, 0.0) + _UNPLUG_S
    return command(guest_device, build=_build_unplug_request, host=_get_host, seconds=seconds)(api, run)


def undo_unplug(api: ApiContext, run: VolumeRun) -> Outcome[VolumeState]:
    """Attach the disk again after a failed detach, once a start or hard reboot that has left it out is over.

    Nothing is attached if another request may be detaching the volume, or has done so.
    """
    (database, tables), device = api.database(run.database), run.params.device
    with database.read() as connection:
        starts = list(journal.read_live_params(connection, tables, run.subject, "power"))
        detaches = journal.read_live_params(connection, tables, run.subject, "detach_volume")
        is_mapped = any(other.uuid == device.uuid for other in block_devices.read(connection, run.subject))
    is_contested = any(
        id_ != run.id and other["device"]["uuid"] == device.uuid and run.id not in other.get("after", ())
        for id_, other in detaches.items()
    )
    if is_contested or not is_mapped:
        return Done()
    if isinstance(waiting := wait_for_workflows(lambda _run: (*starts, *run.params.after))(api, run), Parked):
        return waiting
    try:
        return _PLUG_AGAIN(api, run)
    except CommandFailed:  # the guest is gone, or gets the disk at its next start
        return Done()


def _get_device(api: ApiContext, run: VolumeRun) -> BlockDevice:
    """Return the block device to detach. A swap changes its attachment and connection_info."""
    device = run.params.device
    stored = block_devices.list_for_server(api.cells.database(run.database), run.subject) if run.params.after else []
    return next((other for other in stored if other.uuid == device.uuid), device)


def disconnect(api: ApiContext, run: VolumeRun) -> None:
    """Delete the attachment, if it exists."""
    block_device_volumes.detach(api, run.ctx, run.subject, run.params.device)


def _build_plug_request(_api: ApiContext, run: VolumeRun, ticket: CommandId) -> DeviceChange:
    return DeviceChange(ticket, run.state.disk, attach=True)


def _build_unplug_request(api: ApiContext, run: VolumeRun, ticket: CommandId) -> DeviceChange:
    return DeviceChange(ticket, disks.to_disk(_get_device(api, run)), attach=False)


_PLUG_AGAIN = agent_commands.build_command_step(
    guest_device,
    lambda api, run, ticket: DeviceChange(ticket, disks.to_disk(_get_device(api, run)), attach=True),
    _get_host,
    agent_commands.fail,
    seconds=600,
)


def _update_attachments(connection: Connection, uuid: str) -> None:
    """Update the server's list of attached volumes from its block devices."""
    summaries = [
        {"id": device.volume_id, "delete_on_termination": device.delete_on_termination}
        for device in block_devices.read(connection, uuid)
        if device.volume_id and device.attachment_id
    ]
    servers.update(connection, uuid, {"attachments": summaries})


def complete(api: ApiContext, run: VolumeRun) -> None:
    """Set the volume to "in-use"."""
    disks.complete(api, run, run.state.attachment)


def on_attach_done(api: ApiContext, run: VolumeRun) -> Write:
    """Show the volume in the server's list of attached volumes."""
    return lambda connection: _update_attachments(connection, run.subject)


def on_attach_error(api: ApiContext, run: VolumeRun, _failure: Failure) -> Write:
    """Finish attaching a volume that the guest already has, although completing the Cinder attachment failed.

    The Cinder call is tried once more. If that fails too, a periodic reconciler completes the attachment later.
    """
    with suppress(KilonovaError):
        complete(api, run)
    return on_attach_done(api, run)


def on_attach_failed(api: ApiContext, run: VolumeRun, failure: Failure) -> Write:
    """Delete the attachment and the block device."""
    disconnect(api, run)

    def write(connection: Connection) -> None:
        block_devices.delete(connection, run.params.device.uuid)
        _update_attachments(connection, run.subject)

    return write


def on_detach_done(api: ApiContext, run: VolumeRun) -> Write:
    """Delete the block device."""
    return lambda connection: _delete_device(connection, run)


def _delete_device(connection: Connection, run: VolumeRun) -> None:
    block_devices.delete(connection, run.params.device.uuid)
    _update_attachments(connection, run.subject)


def on_detach_error(api: ApiContext, run: VolumeRun, _failure: Failure) -> Write:
    """Finish detaching a volume that the guest has released, although deleting the Cinder attachment failed.

    The Cinder call is tried once more. If that fails too, a periodic reconciler deletes the attachment later.
    """
    with suppress(KilonovaError):
        disconnect(api, run)
        return on_detach_done(api, run)
    attachment = _get_device(api, run).attachment_id

    def write(connection: Connection) -> None:
        _delete_device(connection, run)
        if attachment:
            unreleased_resources.record(connection, run.subject, attachment)

    return write


def on_detach_failed(api: ApiContext, run: VolumeRun, failure: Failure) -> Write:
    """Set the volume back from "detaching" to "in-use", because the guest has kept the disk."""
    with suppress(VolumeNotFound):
        api.volumes.roll_detaching(run.ctx, run.params.device.volume_id or "")
    return lambda connection: _update_attachments(connection, run.subject)
