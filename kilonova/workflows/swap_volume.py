"""Workflow `swap_volume`, in the server's cell: copies the data of an attached volume to another volume.

The volume service (Cinder) requests the swap. When the copy is complete, Cinder gives the old volume's id to the new
volume.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import msgspec

from kilonova.bus.guest import Disk
from kilonova.bus.guest_commands import CommandId, SwapDisk, guest_swap_disk
from kilonova.clients.volumes import VolumeNotFound, VolumeUnusable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.compute.servers.storage.volume_swap import SwapVolume
from kilonova.core.errors import KilonovaError
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import NOTHING, TRIES, Done, Failure, Run, Step, Workflow, Write, declare
from kilonova.workflows.steps import agent_commands, disks
from kilonova.workflows.steps.request_guard import require_response


class SwapState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `swap_volume`.

    disk: the new volume, in the form that the hypervisor driver receives.
    connection: its connection_info as JSON.
    """

    disk: Disk | None = None
    connection: str = ""


SwapRun = Run[SwapVolume, SwapState]

COPY_S = 24 * 3600.0
"""The timeout for copying the data."""
_REPORTED_STATUSES = (None, "completing", "success", "error")  # migration statuses after a report


@declare
def swap_volume() -> Workflow[SwapVolume, SwapState]:
    """Replace an attached volume with another. After a failure the guest keeps the old volume; the new is detached."""
    return Workflow(
        "swap_volume",
        SwapVolume,
        SwapState,
        (
            Step(
                "connect",
                require_response(agent_commands.retry_while_unreachable(connect, _get_host)),
                disconnect_new,
                why="The undo removes the attachment, also one that the request made and could not report.",
                tries=TRIES,
            ),
            Step(
                "swap",
                command(
                    guest_swap_disk, build=_build_swap_request, host=_get_host, seconds=COPY_S, done=store_attachment
                ),
                NOTHING,
                why="The guest writes to the old volume until all data are copied. After a failure it keeps it.",
            ),
            Step(
                "complete",
                complete,
                NOTHING,
                why="The volume service may delete the old data only now.",
                tries=10,
            ),
        ),
        last_return="swap",
        on_failed=on_failed,
        on_error=on_error,
    )


def _get_host(run: SwapRun) -> str | None:
    return run.order.host


def _build_new_device(run: SwapRun) -> BlockDevice:
    """Return the block device with the new volume."""
    return msgspec.structs.replace(run.params.device, volume_id=run.params.new, attachment_id=run.params.attachment)


def connect(api: ApiContext, run: SwapRun) -> Done[SwapState]:
    """Connect the new volume to the host."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        raise VolumeNotFound(volume=run.params.new)
    device = run.params.device
    attachment = disks.connect(api, run.ctx, server, run.params.attachment, device.device_name)
    return Done(SwapState(disks.to_disk(device, attachment), disks.dump_connection_info(attachment)))


def disconnect_new(api: ApiContext, run: SwapRun) -> None:
    """Delete the attachment of the new volume, if it exists."""
    block_device_volumes.detach(api, run.ctx, run.subject, _build_new_device(run))


def _build_swap_request(_api: ApiContext, run: SwapRun, ticket: CommandId) -> SwapDisk:
    assert run.state.disk is not None
    return SwapDisk(ticket, disks.to_disk(run.params.device), run.state.disk)


def store_attachment(_api: ApiContext, run: SwapRun, _result: dict[str, Any]) -> Done[SwapState]:
    """Store the new attachment in the block device, so that the next start uses it. The volume id is unchanged."""
    size = run.state.disk.size if run.state.disk is not None else None

    def write(connection: Connection) -> None:
        block_devices.update(
            connection,
            run.params.device.uuid,
            attachment_id=run.params.attachment,
            connection_info=run.state.connection,
            volume_size=size,
        )

    return Done(write=write)


def complete(api: ApiContext, run: SwapRun) -> None:
    """Complete the new attachment, delete the old attachment, and notify the volume service that the swap is done."""
    old = run.params.device
    api.volumes.complete_attachment(run.ctx, run.params.attachment)
    # First, or Cinder drops the attachment without ending the host's access to the old data.
    api.volumes.delete_attachment(None, old.attachment_id or "")
    with suppress(VolumeNotFound):
        if api.volumes.show(None, old.volume_id or "").get("migration_status") not in _REPORTED_STATUSES:
            api.volumes.finish_migration(None, old.volume_id or "", run.params.new)


def on_error(api: ApiContext, run: SwapRun, _failure: Failure) -> Write | None:
    """Try once more to complete the swap in the volume service, because the guest already uses the new volume."""
    with suppress(KilonovaError):
        complete(api, run)
    return None


def on_failed(api: ApiContext, run: SwapRun, _failure: Failure) -> Write | None:
    """Notify the volume service that the swap has failed and the guest still uses the old volume."""
    with suppress(VolumeNotFound, VolumeUnusable):
        api.volumes.finish_migration(None, run.params.device.volume_id or "", run.params.new, failed=True)
    return None
