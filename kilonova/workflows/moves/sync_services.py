"""Brings other services in line with the row of a server that has moved, or has failed to.

The same functions finish a move, undo it, and repair what a conductor has changed after it had lost the workflow.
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
from kilonova.compute.servers import device_volumes, port_binding
from kilonova.compute.servers.port_binding import Vif
from kilonova.core.errors import TryAgain
from kilonova.core.location import Location
from kilonova.core.server import Server
from kilonova.db.queries import block_devices, leftovers, migrations, servers
from kilonova.workflows.engine.step import Outcome, StepFunction
from kilonova.workflows.moves import allocations
from kilonova.workflows.moves.state import MoveRun, MoveState


def bind_ports(api: ApiContext, server: Server, vifs: Iterable[Vif]) -> list[Vif]:
    """Bind these ports to `server.host`, or to no host. Returns their vifs, also those of ports that are not found."""
    wanted = list(vifs)
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)} if wanted else {}
    bound = []
    for vif in wanted:
        port = None
        if vif["id"] in ports:
            with suppress(PortNotFound):
                port = port_binding.move(api, server, ports[vif["id"]], vif.get("profile", {}).get("allocation"))
        bound.append(port_binding.updated(vif, port))
    return bound


def align_volumes(
    api: ApiContext, run: MoveRun, check: Callable[[], None] | None = None, before: Sequence[Disk] = ()
) -> None:
    """Complete the attachments that the server's block devices name, and delete its others to the same volumes.

    check: called before anything is changed; it raises if the other attachments may be those of a later workflow. By
    default it checks that this conductor still runs the workflow. before: the disks on the source, if the
    state of the run no longer has them.
    """
    if not any(disk.volume_id for disk in run.state.source_disks) and check is None:
        return
    found = api.volumes.list_attachments(None, all_tenants=True, instance_id=run.subject)
    devices = device_volumes.volumes_of(block_devices.of(api.cells.database(run.database), run.subject))
    used = {device.attachment_id for device in devices}
    moved = {one.volume_id for one in devices} | {one.volume_id for one in before or run.state.source_disks}
    unused = [row["id"] for row in found if row["id"] not in used and row["volume_id"] in moved]
    if unused:
        check() if check else run.note("unused_attachments", unused)
    for row in found:
        if row["id"] in used and row["status"] == "attaching":
            api.volumes.complete_attachment(None, row["id"])
    for attachment in unused:
        api.volumes.delete_attachment(None, attachment)


def hold_hosts(api: ApiContext, group: str | None, server: str, *hosts: str | None) -> None:
    """Record that a member of a server group is on these hosts and no others."""
    if group is not None:
        group_hosts.correct(api.cells.api, group, server, {host for host in hosts if host})


def compensated(act: StepFunction[Any, MoveState]) -> StepFunction[Any, MoveState]:
    """Return the step function `act`.

    If another conductor adopts the workflow meanwhile, all is aligned after its end.
    """

    def do(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
        run.on_fenced(partial(_align_all, api, run, run.state), at_end=True)
        return act(api, run)

    return do


def _align_all(api: ApiContext, run: MoveRun, earlier: MoveState) -> None:
    """earlier: the state at the time of the step, because a workflow that was undone has none."""
    database = api.cells.database(run.database)
    check_idle(api, run)
    with database.read() as connection:
        server = servers.read(connection, run.subject, deleted=True)
        unconfirmed = migrations.unconfirmed(connection, run.subject)
    if server is None:
        return
    host = None if server.deleted else server.host
    if any(disk.volume_id for disk in earlier.source_disks):
        align_volumes(api, run, partial(check_idle, api, run), earlier.source_disks)
    if not server.deleted:
        bind_ports(api, server, server.network_info)
    hold_hosts(api, earlier.group, server.uuid, host, unconfirmed.source_compute if unconfirmed else None)
    wanted = dict(_own_allocations(api, server, (earlier.source, run.state.destination, run.params.destination)))
    if run.params.migration and (unconfirmed is None or unconfirmed.uuid != run.params.migration):
        wanted[run.params.migration] = {}
    allocations.assign(api, server, wanted)


def _own_allocations(api: ApiContext, server: Server, known: Iterable[Location | None]) -> Mapping[str, Any]:
    """Return the allocations that a server needs, if it holds others.

    A reconciler claims a location that is unknown here.
    """
    if server.deleted or server.host is None:
        return {server.uuid: {}}
    if server.compute_id in api.placement.allocations(server.uuid)["allocations"]:
        return {}
    here = (server.host, server.instance_type_id)
    found = [one for one in known if one is not None and (one.host, one.flavor.id) == here]
    return {server.uuid: found[0].allocations} if found else {}


def check_idle(api: ApiContext, run: MoveRun) -> None:
    """Raise TryAgain while a workflow works on the server."""
    with api.cells.database(run.database).read() as connection:
        if any(row.attended for row in leftovers.standing(connection, [run.subject]).values()):
            raise TryAgain(f"Another workflow works on server {run.subject}.")
