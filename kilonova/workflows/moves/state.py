"""The state that the steps of a move share, and functions that read it."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.guest import Disk, Share
from kilonova.bus.live_migration import DriverData, Plan
from kilonova.compute.servers.migration_setup import Move
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import BlockDevice, ServerShare
from kilonova.core.server_location import Location
from kilonova.db.queries import migrations
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import Run, Step, Write


class MoveState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of a move workflow. Its fields are listed by the step that sets them.

    `settle`: source; source_disks and source_shares, as they are connected there; group, the uuid of the server group.
    `schedule`: selections, the host of each attempt; interfaces, the server's ports with their resource requests.
    `claim`: destination. `connect`: vifs, devices and shares as the server will have them; mounts, the shares as its
    hypervisor needs them. `accelerators`: arqs. `pack`: packed, data from the source's driver for the destination's
    driver. In a live migration, `describe`: description, `offer`: offer, and `check`: plan. The step that creates the
    guest: numa_topology.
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


def get_selection(run: MoveRun) -> Selection:
    """Return the scheduler's choice for this attempt."""
    return run.state.selections[run.attempt - 1]


def update_migration(run: MoveRun, **values: Any) -> Write:
    """Return the SQL callback that updates the migration record. It does nothing for a move without a record."""

    def write(connection: Connection) -> None:
        if run.params.migration:
            migrations.update(connection, run.params.migration, values)

    return write
