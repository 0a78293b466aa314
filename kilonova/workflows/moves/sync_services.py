"""Updates ports, volumes, allocations and server groups to match a server's database row after a migration.

The same functions complete a successful migration and roll back a failed one. They also repair the changes that a
stalled conductor made after another conductor took its workflow over.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from kilonova.bus.guest import Disk
from kilonova.cells import group_hosts
from kilonova.clients.network import PortNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import port_binding
from kilonova.compute.servers.network.port_binding import Vif
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.core.errors import TryAgain
from kilonova.core.server import Server
from kilonova.core.server_location import Location
from kilonova.db.queries import block_devices, migrations, reconciliation, servers
from kilonova.workflows.engine.step import Outcome, StepFunction
from kilonova.workflows.evidence import removals
from kilonova.workflows.moves import allocations
from kilonova.workflows.moves.state import MoveRun, MoveState


def bind_ports(api: ApiContext, server: Server, vifs: Iterable[Vif]) -> list[Vif]:
    """Bind ports to `server.host`, or to no host if it is None. Returns all their vifs, even for missing ports."""
    requested = list(vifs)
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)} if requested else {}
    bound = []
    for vif in requested:
        port = None
        if vif["id"] in ports:
            with suppress(PortNotFound):
                port = port_binding.move(api, server, ports[vif["id"]], vif)
        bound.append(port_binding.refresh_vif(vif, port))
    return bound


def sync_volumes(
    api: ApiContext, run: MoveRun, check: Callable[[], None] | None = None, before: Sequence[Disk] = ()
) -> None:
    """Complete the volume attachments in the server's block devices, and delete other attachments of those volumes.

    check: called before any attachment is deleted; it must raise if the attachments may belong to a later workflow. The
    default checks that this conductor still owns the workflow.

    before: the server's disks on the source host, if the workflow's state no longer has them.
    """
    if not any(disk.volume_id for disk in run.state.source_disks) and check is None:
        return
    attachments = api.volumes.list_attachments(None, all_tenants=True, instance_id=run.subject)
    devices = block_device_volumes.select_volume_devices(
        block_devices.list_for_server(api.cells.database(run.database), run.subject)
    )
    used = {device.attachment_id for device in devices}
    moved = {disk.volume_id for disk in devices} | {disk.volume_id for disk in before or run.state.source_disks}
    unused = removals.select_replaced([row for row in attachments if row["volume_id"] in moved], devices)
    if unused:
        check() if check else run.note("unused_attachments", unused)
    for row in attachments:
        if row["id"] in used and row["status"] == "attaching":
            api.volumes.complete_attachment(None, row["id"])
    for attachment in unused:
        api.volumes.delete_attachment(None, attachment)


def set_group_hosts(api: ApiContext, group: str | None, server: str, *hosts: str | None) -> None:
    """Record that a member of a server group is on these hosts and no others."""
    if group is not None:
        group_hosts.correct(api.cells.api, group, server, {host for host in hosts if host})


def sync_if_lease_lost(step_function: StepFunction[Any, MoveState]) -> StepFunction[Any, MoveState]:
    """Wrap a step function to repair other services' state if another conductor takes over during the step.

    Ports, volumes, allocations and the server group are then synchronized with the server's database row, after the
    workflow has ended.
    """

    def do(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
        run.on_lease_lost(partial(_sync_all, api, run, run.state), at_end=True)
        return step_function(api, run)

    return do


def _sync_all(api: ApiContext, run: MoveRun, earlier: MoveState) -> None:
    """Synchronize volumes, ports, server group and allocations with the server's row.

    earlier: the workflow's state at the time of the step, because an undone workflow has no state.
    """
    database = api.cells.database(run.database)
    check_idle(api, run)
    with database.read() as connection:
        server = servers.read(connection, run.subject, deleted=True)
        unconfirmed = migrations.find_unconfirmed(connection, run.subject)
    if server is None:
        return
    host = None if server.deleted else server.host
    if any(disk.volume_id for disk in earlier.source_disks):
        sync_volumes(api, run, partial(check_idle, api, run), earlier.source_disks)
    if not server.deleted:
        bind_ports(api, server, server.network_info)
    set_group_hosts(api, earlier.group, server.uuid, host, unconfirmed.source_compute if unconfirmed else None)
    desired = dict(
        _get_needed_allocations(api, server, (earlier.source, run.state.destination, run.params.destination))
    )
    if run.params.migration and (unconfirmed is None or unconfirmed.uuid != run.params.migration):
        desired[run.params.migration] = {}
    allocations.assign(api, server, desired)


def _get_needed_allocations(api: ApiContext, server: Server, known: Iterable[Location | None]) -> Mapping[str, Any]:
    """Return the Placement allocations that a server needs after a migration; empty if they need no change.

    If the server is on neither the source nor the destination, a periodic reconciler claims its resources later.

    known: the migration's source and destination, with their allocations.
    """
    if server.deleted or server.host is None:
        return {server.uuid: {}}
    if server.compute_id in api.placement.get_allocations(server.uuid)["allocations"]:
        return {}
    current = (server.host, server.instance_type_id)
    matches = [
        location for location in known if location is not None and (location.host, location.flavor.id) == current
    ]
    return {server.uuid: matches[0].allocations} if matches else {}


def check_idle(api: ApiContext, run: MoveRun) -> None:
    """Raise TryAgain if a workflow is running for the server."""
    with api.cells.database(run.database).read() as connection:
        if any(row.attended for row in reconciliation.get_server_states(connection, [run.subject]).values()):
            raise TryAgain(f"Another workflow works on server {run.subject}.")
