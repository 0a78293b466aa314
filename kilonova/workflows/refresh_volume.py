"""Workflow `refresh_volume`, in the server's cell: gives a volume of a stopped server a new attachment.

The volume service then exports the volume anew, for example with the addresses of other Ceph monitors. The volume has
an attachment to the server at every moment, so nobody else can take it, and the block device always names one that
exists. After a failure the volume is connected with the connector that the host's agent reports.
"""

from __future__ import annotations

import logging
from typing import Any

import msgspec

from kilonova.bus.guest_commands import CommandId, DeviceChange, guest_device
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.compute.servers.storage.attachment_refresh import NoSuchAttachment, RefreshVolume, get_device
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices
from kilonova.workflows.engine.state_machine import CANCELLED
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    CommandFailed,
    Done,
    Failure,
    Outcome,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import agent_commands, disks, reattachment
from kilonova.workflows.steps.preempt import change_unless_overridden, wait_for_all_others

LOG = logging.getLogger(__name__)


class RefreshState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `refresh_volume`. replaced: the ids of the attachments that the new one replaces."""

    replaced: tuple[str, ...] = ()


RefreshRun = Run[RefreshVolume, RefreshState]


@declare
def refresh_volume() -> Workflow[RefreshVolume, RefreshState]:
    """Replace the attachment of a stopped server's volume. After a failure the volume is still attached."""
    steps: tuple[Step[RefreshVolume, RefreshState], ...] = (
        Step("settle", wait_for_all_others, NOTHING, why="An attach, detach or swap of the volume may be under way."),
        Step(
            "release",
            reattachment.build_release_step(_get_device, _get_host),
            plug,
            why="The host disconnects the volume before its export ends. The undo connects it again.",
        ),
        Step(
            "reserve",
            reserve,
            lambda api, run: reattachment.reattach(api, run, _get_device),
            why="Nobody else may take the volume. The undo leaves it with one attachment, connected to the host.",
            tries=TRIES,
        ),
        Step(
            "disconnect",
            disconnect,
            keep_former,
            why="The volume service connects a volume to a host only once. If it refuses, the old attachment stays.",
            tries=TRIES,
        ),
        Step("connect", connect, NOTHING, why="The volume service exports the volume to the connector.", tries=TRIES),
        Step("plug", plug, NOTHING, why="Snapshots and swaps need the volume in the stopped guest's definition."),
    )
    return Workflow("refresh_volume", RefreshVolume, RefreshState, steps, on_done=on_done, on_failed=on_failed)


def _get_host(run: AnyRun) -> str | None:
    return run.order.host


def _get_device(api: ApiContext, run: AnyRun) -> BlockDevice:
    """Return the volume's block device. Raises NoSuchAttachment if an earlier request has detached it."""
    return get_device(api.cells.database(run.database), run.subject, run.params.volume)


def reserve(api: ApiContext, run: RefreshRun) -> Done[RefreshState]:
    """Give the block device a new attachment that has no host."""
    device, volume = _get_device(api, run), run.params.volume
    existing = block_device_volumes.list_attachments(api, volume, run.subject)
    blank = sorted(row["id"] for row in existing if row["status"] == "reserved")
    new = blank[0] if blank else reattachment.create_blank(api, run, volume)
    state = RefreshState(tuple(row["id"] for row in existing if row["id"] != new))
    return Done(state, lambda connection: block_devices.update(connection, device.uuid, attachment_id=new))


def disconnect(api: ApiContext, run: RefreshRun) -> None:
    """Delete the former attachments."""
    for attachment in run.state.replaced:
        api.volumes.delete_attachment(run.ctx, attachment)


def keep_former(api: ApiContext, run: RefreshRun) -> Done[RefreshState] | None:
    """Give the block device its former attachment back, if the volume service has failed to delete it."""
    if run.failure is None or run.failure.step != "disconnect" or run.failure.code == CANCELLED:
        return None
    existing = block_device_volumes.list_attachments(api, run.params.volume, run.subject)
    former = [row["id"] for row in existing if row["id"] in run.state.replaced and row["status"] == "attached"]
    if not former:
        return None
    device = _get_device(api, run)
    return Done(write=lambda connection: block_devices.update(connection, device.uuid, attachment_id=former[0]))


def connect(api: ApiContext, run: RefreshRun) -> Done[Any]:
    """Connect the new attachment with the operator's connector, and store its connection_info."""
    device = _get_device(api, run)
    connector = run.params.connector | {"mountpoint": device.device_name}
    attachment = api.volumes.update_attachment(run.ctx, device.attachment_id or "", connector)
    return reattachment.complete(api, run, device, attachment)


def _build_plug_request(api: ApiContext, run: RefreshRun, ticket: CommandId) -> DeviceChange:
    return DeviceChange(ticket, disks.to_disk(_get_device(api, run)), attach=True)


_PLUG = agent_commands.build_command_step(
    guest_device, _build_plug_request, _get_host, agent_commands.fail, seconds=600
)


def plug(api: ApiContext, run: RefreshRun) -> Outcome[RefreshState]:
    """Put the volume back into the guest. If the host cannot, as without the volume's key, the next start does it."""
    try:
        return _PLUG(api, run)
    except (CommandFailed, NoSuchAttachment) as error:
        LOG.warning("The stopped guest of server %s lacks volume %s: %s", run.subject, run.params.volume, error.text)
        return Done()


def on_done(api: ApiContext, run: RefreshRun) -> Write:
    """Clear the server's task_state."""
    return change_unless_overridden(api, run, {"task_state": None})


def on_failed(api: ApiContext, run: RefreshRun, _failure: Failure) -> Write:
    """Clear the server's task_state. The server stays stopped."""
    return on_done(api, run)
