"""Snapshots of attached volumes that are files, which the volume service cannot take without the hypervisor.

The volume service asks for them. The workflow `assisted_snapshot` has the agent take or merge a snapshot, and reports
the result to the volume service.
"""

from __future__ import annotations

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.lookup import in_cells
from kilonova.compute.waking import wake
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.server import Server
from kilonova.db.queries import block_devices, journal
from kilonova.db.queries.new_workflow import NewWorkflow, Order


class VolumeNotAttached(Invalid):
    """No server uses the volume, so the volume service can take the snapshot itself."""

    code, message = "volume_not_attached", "No instance has volume {volume} attached."


class VolumeSharedByServers(Invalid):
    """Several servers write to the volume."""

    code = "volume_shared_by_servers"
    message = "Volume {volume} is attached to several instances, which cannot take a snapshot of it together."


class AssistedSnapshot(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `assisted_snapshot`. take, merge, into: as in `bus.guest_commands.VolumeSnapshot`."""

    snapshot: str
    volume: str
    take: str | None = None
    merge: str | None = None
    into: str | None = None


def begin(api: ApiContext, ctx: Context, wanted: AssistedSnapshot) -> None:
    """Start to take or merge a snapshot.

    Raises VolumeNotAttached, VolumeSharedByServers, ServerHasNoHost, and WrongState while the server has a task.
    """
    server, cell = _server_with(api, wanted.volume)
    row = actions.ROWS["volume-snapshot"]
    actions.check(api, row, server, ctx)
    order = Order(row.name, row.action, host=server.host)
    new = NewWorkflow(ids.new_uuid(), "assisted_snapshot", server.uuid, wanted, ctx.to_message(), order)
    database, tables = api.database(cell)
    with database.write() as connection:
        journal.insert(connection, tables, new)
    wake(api, cell, new.id, ctx)


def _server_with(api: ApiContext, volume: str) -> tuple[Server, str]:
    """Return the server that has the volume, and its cell."""
    found = [(uuid, cell.uuid) for cell in api.cells for uuid in block_devices.servers_with(cell.database, volume)]
    if len(found) > 1:
        raise VolumeSharedByServers(volume=volume)
    present = in_cells(api, [uuid for uuid, _ in found])
    if not present:
        raise VolumeNotAttached(volume=volume)
    return present[0], found[0][1]
