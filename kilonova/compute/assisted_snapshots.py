"""Hypervisor-assisted snapshots of attached file-backed volumes.

Cinder requests them because it cannot snapshot such a volume without the hypervisor. In the workflow
`assisted_snapshot`, the agent creates or merges the snapshot and the result is reported to Cinder.
"""

from __future__ import annotations

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers import actions
from kilonova.compute.servers.lookup import load_from_cells
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.server import Server
from kilonova.db.queries import block_devices
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import ActionRecord, NewWorkflow


class VolumeNotAttached(Invalid):
    """No server uses the volume, so the volume service can take the snapshot itself."""

    code, message = "volume_not_attached", "No instance has volume {volume} attached."


class VolumeSharedByServers(Invalid):
    """The volume is attached to several servers."""

    code = "volume_shared_by_servers"
    message = "Volume {volume} is attached to several instances, which cannot take a snapshot of it together."


class AssistedSnapshot(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `assisted_snapshot`, which creates or merges a snapshot of an attached volume.

    take: the new file to write to after the snapshot.
    merge, into: the files to merge. See `bus.guest_commands.VolumeSnapshot`.
    """

    snapshot: str
    volume: str
    take: str | None = None
    merge: str | None = None
    into: str | None = None


def start_snapshot(api: ApiContext, ctx: Context, parameters: AssistedSnapshot) -> None:
    """Start the workflow that creates or merges an assisted volume snapshot.

    Raises VolumeNotAttached, VolumeSharedByServers, ServerHasNoHost, and WrongState while the server has a task.
    """
    server, cell = _find_attached_server(api, parameters.volume)
    row = actions.ROWS["volume-snapshot"]
    actions.check(api, row, server, ctx)
    order = ActionRecord(row.name, row.action, host=server.host)
    workflow = NewWorkflow(ids.new_uuid(), "assisted_snapshot", server.uuid, parameters, ctx.to_message(), order)
    database, tables = api.database(cell)
    with database.write() as connection:
        journal.insert(connection, tables, workflow)
    wake(api, cell, workflow.id, ctx)


def _find_attached_server(api: ApiContext, volume: str) -> tuple[Server, str]:
    """Return the server that the volume is attached to, and the server's cell."""
    matches = [
        (uuid, cell.uuid)
        for cell in api.cells
        for uuid in block_devices.list_servers_with_volume(cell.database, volume)
    ]
    if len(matches) > 1:
        raise VolumeSharedByServers(volume=volume)
    live_servers = load_from_cells(api, [uuid for uuid, _ in matches])
    if not live_servers:
        raise VolumeNotAttached(volume=volume)
    return live_servers[0], matches[0][1]
