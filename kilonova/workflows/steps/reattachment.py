"""Step functions for workflows that replace the attachment of a volume while the guest is off. All are idempotent."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.bus.calls import GUEST_NOT_FOUND
from kilonova.bus.guest_commands import CommandId, Power, guest_power
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices, servers
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import AnyRun, CommandFailed, Done, Outcome, StepFunction
from kilonova.workflows.steps import disks


def build_release_step(
    get_device: Callable[[ApiContext, AnyRun], BlockDevice], get_host: Callable[[Any], str | None]
) -> StepFunction[Any, Any]:
    """Return a step function that shuts the guest down and disconnects a volume. A missing guest is not an error."""

    def build_request(api: ApiContext, run: AnyRun, ticket: CommandId) -> Power:
        return Power(ticket, "shutdown", disks=(disks.to_disk(get_device(api, run)),))

    send = command(guest_power, build=build_request, host=get_host, seconds=600)

    def release(api: ApiContext, run: AnyRun) -> Outcome[Any]:
        try:
            return send(api, run)
        except CommandFailed as error:
            if error.error_code == GUEST_NOT_FOUND:
                return Done()
            raise

    return release


def list_attachment_ids(api: ApiContext, run: AnyRun, volume: str) -> list[str]:
    """Return the ids of a volume's attachments to the workflow's server."""
    return sorted(candidate["id"] for candidate in block_device_volumes.list_attachments(api, volume, run.subject))


def create_blank(api: ApiContext, run: AnyRun, volume: str) -> str:
    """Reserve a volume with an attachment that has no host, and return its id.

    If another conductor has taken the workflow over, the attachment is deleted unless a block device names it.
    """
    created: list[str] = []

    def delete_unused() -> None:
        devices = block_devices.list_for_server(api.cells.database(run.database), run.subject)
        disks.delete_unused(api, run.ctx, (), created, {device.attachment_id for device in devices})

    run.on_lease_lost(delete_unused, at_end=True)
    created.append(disks.create_attachment(api, run.ctx, volume, run.subject)["id"])
    return created[0]


def complete(api: ApiContext, run: AnyRun, device: BlockDevice, attachment: dict[str, Any]) -> Done[Any]:
    """Complete a connected attachment, and store it in the block device."""
    api.volumes.complete_attachment(run.ctx, attachment["id"])
    return _store(device, attachment)


def _store(device: BlockDevice, attachment: dict[str, Any]) -> Done[Any]:
    values = {"connection_info": disks.dump_connection_info(attachment)}
    if attachment["id"] != device.attachment_id:
        values["attachment_id"] = attachment["id"]
    return Done(write=lambda connection: block_devices.update(connection, device.uuid, **values))


def reattach(api: ApiContext, run: AnyRun, get_device: Callable[[ApiContext, AnyRun], BlockDevice]) -> Done[Any]:
    """Leave a volume with one attachment, which is connected to the server's host."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        return Done()
    device = get_device(api, run)
    rows = block_device_volumes.list_attachments(api, device.volume_id or "", run.subject)
    existing = {row["id"]: row["status"] for row in rows}
    if not existing:
        return Done()  # a reconciler attaches it again
    current = device.attachment_id if device.attachment_id in existing else min(existing)
    for other in existing:
        if other != current:
            api.volumes.delete_attachment(run.ctx, other)
    if existing[current] == "attached":  # completing it again would overwrite a status such as "backing-up"
        return _store(device, api.volumes.show_attachment(run.ctx, current or ""))
    return complete(api, run, device, disks.connect(api, run.ctx, server, current or "", device.device_name))
