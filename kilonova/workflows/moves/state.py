"""The state that the steps of a move share, and functions that read it."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.guest import Disk, Share
from kilonova.bus.live_migration import DriverData, Plan
from kilonova.compute.servers.migration_setup import Move
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import BlockDevice, ServerShare, normalize_vifs
from kilonova.core.server_location import Location
from kilonova.db.queries import migrations
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import Run, Step, Write


class MoveState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The data that the steps of a workflow that moves a server pass to later steps.

    source, destination: the server's host, flavor and allocations before and after the move.
    selections: the hosts to try, in order.
    group: the uuid of the server group.
    interfaces: the server's ports with their resource requests.

    source_disks, source_shares: the disks and shares as connected on the source.

    For the destination: vifs, devices, shares: the server's interfaces, block devices and shares.
    mounts: the shares in the hypervisor's form.
    arqs: the accelerator requests.
    numa_topology: the new guest's NUMA topology.
    choices: the system metadata that the host has chosen for the new guest.

    Data exchanged by the two hosts' drivers: `packed` in a cold migration; `description`, `offer` and `plan` in a live
    migration.
    """

    source: Location | None = None
    source_disks: tuple[Disk, ...] = ()
    source_shares: tuple[ServerShare, ...] = ()
    group: str | None = None
    selections: tuple[Selection, ...] = ()
    interfaces: tuple[dict[str, Any], ...] = ()
    destination: Location | None = None
    vifs: tuple[dict[str, Any], ...] = ()
    devices: tuple[BlockDevice, ...] = ()
    shares: tuple[ServerShare, ...] = ()
    mounts: tuple[Share, ...] = ()
    arqs: tuple[dict[str, Any], ...] = ()
    packed: dict[str, Any] = {}
    numa_topology: str | None = None
    description: DriverData = {}
    offer: DriverData = {}
    plan: Plan | None = None
    choices: dict[str, str] = {}

    def __post_init__(self) -> None:
        normalize_vifs(self.vifs)


MoveRun = Run[Move, MoveState]
MoveStep = Step[Move, MoveState]


def get_source(run: MoveRun) -> Location:
    """Return the location (host, flavor, allocations) that the server moves from."""
    assert run.state.source is not None, "the step settle has not ended"
    return run.state.source


def get_destination(run: MoveRun) -> Location:
    """Return the location that the server moves to: claimed in this attempt, or given in the parameters."""
    destination = run.state.destination or run.params.destination
    assert destination is not None, "the step claim has not ended"
    return destination


def get_source_host(run: MoveRun) -> str | None:
    """Return the host that the server comes from."""
    return get_source(run).host


def get_destination_host(run: MoveRun) -> str | None:
    """Return the host that the server goes to."""
    return get_destination(run).host


def get_first_choice(run: MoveRun) -> str | None:
    """Return the first of the hosts that the scheduler has selected, for steps that run before one is tried."""
    return run.state.selections[0].host


def get_selection(run: MoveRun) -> Selection:
    """Return the host that the scheduler selected for the move's current attempt."""
    return run.state.selections[run.attempt - 1]


def update_migration(run: MoveRun, **values: Any) -> Write:
    """Return the SQL callback that updates the migration record. It does nothing for a move without a record."""

    def write(connection: Connection) -> None:
        if run.params.migration:
            migrations.update(connection, run.params.migration, values)

    return write
