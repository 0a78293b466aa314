"""Workflow `extend_volume`, in the server's cell: notifies a guest that an attached volume has grown."""

from __future__ import annotations

from kilonova.bus.guest_commands import CommandId, GrowDisk, guest_grow_disk
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.external_event_actions import ExtendVolume
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import NOTHING, Done, NoState, Outcome, Run, Step, Workflow, declare
from kilonova.workflows.steps import disks

ExtendRun = Run[ExtendVolume, NoState]


@declare
def extend_volume() -> Workflow[ExtendVolume, NoState]:
    """Notify a guest of a volume's new size. If this fails, the guest sees the size at its next start."""
    return Workflow(
        "extend_volume",
        ExtendVolume,
        NoState,
        (
            Step("store", store, NOTHING, why="The volume has this size, whatever its guest knows."),
            Step("grow", grow, NOTHING, why="A volume does not shrink."),
        ),
    )


def _find_device(api: ApiContext, run: ExtendRun) -> BlockDevice | None:
    devices = block_devices.list_for_server(api.cells.database(run.database), run.subject)
    return next((device for device in devices if device.volume_id == run.params.volume), None)


def store(api: ApiContext, run: ExtendRun) -> Done[NoState]:
    """Store the volume's size with the block device."""
    device = _find_device(api, run)
    if device is None:
        return Done()  # it has been detached meanwhile
    size = int(api.volumes.show(None, run.params.volume)["size"])

    def write(connection: Connection) -> None:
        block_devices.update(connection, device.uuid, volume_size=size)

    return Done(write=write)


def _build_grow_request(api: ApiContext, run: ExtendRun, ticket: CommandId) -> GrowDisk:
    device = _find_device(api, run)
    assert device is not None
    return GrowDisk(ticket, disks.to_disk(device))


_GROW = command(guest_grow_disk, build=_build_grow_request, host=lambda run: run.order.host, seconds=600)


def grow(api: ApiContext, run: ExtendRun) -> Outcome[NoState]:
    """Have the agent notify the guest of the new size, unless the volume was detached."""
    return Done() if _find_device(api, run) is None else _GROW(api, run)
