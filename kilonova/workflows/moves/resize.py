"""Workflows `resize` and `revert_resize`, in the server's cell. A cold migration is a resize that keeps the flavor.

The source keeps the original guest, switched off, and the destination gets a copy. After any failure before the step
`switch` the original runs again. A revert is the same move backwards, to a guest that exists already.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import msgspec

from kilonova.bus.guest import Version
from kilonova.bus.guest_commands import (
    ActivateGuestVersion,
    CommandId,
    DiscardGuestVersion,
    FinishMigration,
    MigrateDiskAndPowerOff,
    Power,
    guest_activate,
    guest_discard,
    guest_pack,
    guest_power,
    guest_unpack,
)
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import migration_setup, unconfirmed_resize
from kilonova.compute.servers.action_start import start_follow_up
from kilonova.compute.servers.migration_setup import ChangeCell, Move
from kilonova.compute.servers.resize import check_disks as check_flavor_disks
from kilonova.core import clock, ids, states
from kilonova.core.pci.requests import from_json
from kilonova.core.server_location import Location
from kilonova.db.queries import build_requests, migrations, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    CommandFailed,
    Done,
    Failure,
    Outcome,
    Parked,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.moves import allocations, finish_on_destination
from kilonova.workflows.moves.connect_destination import CONNECT
from kilonova.workflows.moves.finish_on_destination import PLUG, RUN, SWITCH
from kilonova.workflows.moves.scheduling import SCHEDULE, SETTLE, try_on_each_host
from kilonova.workflows.moves.state import (
    MoveRun,
    MoveState,
    get_destination,
    get_destination_host,
    get_first_choice,
    get_selection,
    get_source,
    get_source_host,
    update_migration,
)
from kilonova.workflows.moves.sync_services import set_group_hosts, sync_if_lease_lost, sync_volumes
from kilonova.workflows.steps import agent_commands, guest_shares, guest_spec
from kilonova.workflows.steps.guest_spec import get_server

_COPY_TIMEOUT_S = 24 * 3600.0  # large disks take hours, and an agent that is down is noticed within minutes
_POLL_INTERVAL_S = 5.0  # a host that has just died looks alive until its last heartbeat is old enough
_HOST_LOST, _DETACHED = "copy_host_lost", "copy_detached"  # notes


@declare
def resize() -> Workflow[Move, MoveState]:
    """Start a copy of a guest on another host or with another flavor, for the user to confirm or revert."""
    steps = (
        SETTLE,
        Step("check", check_disks, NOTHING, why="Local disks cannot become smaller.", event="cold_migrate"),
        SCHEDULE,
        Step(
            "pack",
            agent_commands.build_command_step(
                guest_pack, _build_migrate_disk_request, get_source_host, agent_commands.fail, done=_store_disk_info
            ),
            partial(restart_source, "original"),
            why="The guest shuts down when a host is claimed. The undo starts it again if it ran.",
            task_state="resize_migrating",
            prior_event=("compute_prep_resize", get_first_choice),
            event="compute_resize_instance",
            notifies=("resize_prep.start", "resize_prep.end", "resize.start"),
        ),
        try_on_each_host(
            replace(CONNECT, task_state="resize_migrated"),
            Step(
                "unpack",
                agent_commands.build_command_step(
                    guest_unpack,
                    _build_finish_request,
                    get_destination_host,
                    agent_commands.try_another_host,
                    done=_on_migration_finished,
                    seconds=_COPY_TIMEOUT_S,
                ),
                agent_commands.build_creation_undo(guest_discard, _build_discard_new_request, get_destination_host),
                why="The destination claims CPUs and devices, and copies the disks. The undo keeps the original.",
                task_state="resize_finish",
                event="compute_finish_resize",
                event_host=get_destination_host,
                notifies=("resize.end", "resize_finish.start"),
            ),
            PLUG,
        ),
        SWITCH,
        RUN,
        Step(
            "release",
            sync_if_lease_lost(finish_on_destination.disconnect_source),
            NOTHING,
            why="The source loses volumes and shares. It keeps the original guest, and the room for it.",
            tries=10,
        ),
    )
    return Workflow(
        "resize",
        Move,
        MoveState,
        steps,
        "switch",
        on_resize_done,
        on_resize_failed,
        on_resize_error,
        before_undo=finish_on_destination.guard_undo,
    )


@declare
def revert_resize() -> Workflow[Move, MoveState]:
    """Return a resized server to its original guest. After a failure it can still be confirmed or reverted."""
    steps = (
        SETTLE,
        Step(
            "stop",
            stop_copy,
            restart_copy,
            why="The copy, or its host, must be off before the original gets the volumes. The undo starts it again.",
        ),
        replace(CONNECT, event="compute_finish_revert_resize", event_host=get_destination_host),
        Step(
            "activate",
            agent_commands.build_command_step(
                guest_activate, _build_activate_request, get_destination_host, agent_commands.fail
            ),
            agent_commands.build_creation_undo(guest_power, _build_stop_original_request, get_destination_host),
            why="The original starts paused. If its host has lost it, the server keeps the copy.",
        ),
        PLUG,
        replace(SWITCH, do=switch_back, at_once=switch_back),
        replace(RUN, do=run_original, tries=10),
        Step(
            "discard",
            discard_copy,
            NOTHING,
            why="The copy is deleted only when the original has started.",
        ),
        Step(
            "release",
            sync_if_lease_lost(release_copy),
            NOTHING,
            why="The server takes its allocations back from the migration, which frees the room of the copy.",
            tries=10,
        ),
    )
    return Workflow(
        "revert_resize", Move, MoveState, steps, "switch", on_revert_done, on_revert_failed, on_revert_error
    )


def check_disks(_api: ApiContext, run: MoveRun) -> None:
    """Raise DiskShrinkInvalid for a resize to smaller disks, which the API of an older release has accepted."""
    old = get_source(run).flavor
    on_volume = any(disk.boot_index == 0 and disk.volume_id for disk in run.state.source_disks)
    check_flavor_disks(old, run.params.flavor or old, is_bfv=on_volume)


# -- commands --------------------------------------------------------------------------------------------------------


def _build_stop_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> Power:
    shares = tuple(guest_shares.describe(share) for share in run.state.source_shares)
    return Power(
        ticket, "shutdown", shares=shares, disks=tuple(disk for disk in run.state.source_disks if disk.volume_id)
    )


def _build_stop_copy_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> Power:
    return msgspec.structs.replace(_build_stop_request(api, run, ticket), if_there=True)


def _build_migrate_disk_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> MigrateDiskAndPowerOff:
    return MigrateDiskAndPowerOff(ticket, run.params.migration, _build_stop_request(api, run, ticket))


def _store_disk_info(_api: ApiContext, run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    return Done(MoveState(packed=result), update_migration(run, status="migrating"))


def _build_finish_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> FinishMigration:
    guest = finish_on_destination.build_destination_guest(api, run)
    claimed = (get_selection(run).limits, finish_on_destination.get_device_providers(run, guest))
    return FinishMigration(ticket, run.params.migration, guest, run.state.packed, not run.params.stopped, *claimed)


def _on_migration_finished(api: ApiContext, run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    return Done(
        finish_on_destination.store_topology(api, run, result).state, update_migration(run, status="post-migrating")
    )


def _build_discard_new_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> DiscardGuestVersion:
    return DiscardGuestVersion(ticket, run.params.migration, "copy", finish_on_destination.get_destination_disks(run))


def _build_discard_old_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> DiscardGuestVersion:
    return DiscardGuestVersion(ticket, run.params.migration, "copy")


def _build_activate_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> ActivateGuestVersion:
    guest = None if run.params.stopped else finish_on_destination.build_destination_guest(api, run)
    return ActivateGuestVersion(ticket, run.params.migration, "original", guest, paused=True)


def _build_stop_original_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> Power:
    volumes = tuple(disk for disk in finish_on_destination.get_destination_disks(run) if disk.volume_id)
    return Power(ticket, "shutdown", 0, shares=run.state.mounts, disks=volumes, if_there=True)


def restart_source(version: Version, api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Restore the source host's guest to its state before the resize or revert. On failure, set the server to ERROR."""

    def request(api: ApiContext, run: MoveRun, ticket: CommandId) -> ActivateGuestVersion:
        guest = guest_spec.build_stored_guest(api, run) if get_server(api, run).power_state == states.RUNNING else None
        return ActivateGuestVersion(ticket, run.params.migration, version, guest, if_packed=True)

    def set_error(connection: Connection) -> None:
        servers.update(connection, run.subject, {"vm_state": states.ERROR})

    try:
        return agent_commands.build_command_step(guest_activate, request, get_source_host, agent_commands.fail)(
            api, run
        )
    except CommandFailed:
        return Done(write=set_error)


_STOP_COPY = agent_commands.build_command_step(
    guest_power, _build_stop_copy_request, get_source_host, agent_commands.fail
)
_STOP_COPY_IF_ALIVE = command(guest_power, build=_build_stop_copy_request, host=get_source_host)
_DISCARD_COPY = agent_commands.build_command_step(
    guest_discard, _build_discard_old_request, get_source_host, agent_commands.leave_guest
)


def stop_copy(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Power the copy off. A host that is forced down counts as off, once its agent has stopped its heartbeats."""
    agent = hosts.get_agent_uncached(api, get_source_host(run) or "")
    if not unconfirmed_resize.is_lost(agent):
        return _STOP_COPY(api, run)
    if agent is None or not agent.alive:
        run.note(_HOST_LOST, True)
        return None
    outcome = _STOP_COPY_IF_ALIVE(api, run)
    return Parked(outcome.waits, _POLL_INTERVAL_S) if isinstance(outcome, Parked) else outcome


def restart_copy(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Undo `stop_copy`. A lost host gets no command, which it could still run after a later revert."""
    return None if _HOST_LOST in run.notes else restart_source("copy", api, run)


def switch_back(api: ApiContext, run: MoveRun) -> Done[MoveState]:
    """Give the server its original host. If the copy's host is lost, record the server as evacuated from it.

    That host then starts no guest of the server when it returns, and gets no such guest until it has deleted the copy.
    """
    switch = finish_on_destination.switch(api, run)
    if _HOST_LOST not in run.notes:
        return switch
    server, move = get_server(api, run), Move(ids.new_uuid(), get_destination_host(run))

    def write(connection: Connection) -> None:
        assert switch.write is not None
        switch.write(connection)
        migration_setup.add_record(connection, run.ctx, server, move, "evacuation", "done")
        migrations.update(connection, move.migration, {"dest_node": get_destination(run).node})

    return Done(write=write)


def run_original(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Let the original run. A lost host may only be cut off and still write, so it loses the volumes first."""
    if _HOST_LOST in run.notes and _DETACHED not in run.notes:
        sync_volumes(api, run)
        run.note(_DETACHED, True)
    return RUN.do(api, run)


def discard_copy(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Delete the copy, unless its host is lost."""
    return None if _HOST_LOST in run.notes else _DISCARD_COPY(api, run)


def release_copy(api: ApiContext, run: MoveRun) -> None:
    """Release the resized copy's host after a revert: its volumes, shares, allocation and server group reservation."""
    original = get_destination(run)
    finish_on_destination.disconnect_source(api, run)
    allocations.assign(api, get_server(api, run), {run.params.migration: {}, run.subject: original.allocations})
    set_group_hosts(api, run.state.group, run.subject, original.host)


# -- the server afterwards -------------------------------------------------------------------------------------------


def on_resize_done(api: ApiContext, run: MoveRun, power_state: int | None = None) -> Write:
    """Set the server to VERIFY_RESIZE, and store the source in the migration record for a possible revert."""
    _update_flavor_usage(api, run, get_destination(run))
    values = finish_on_destination.get_final_state(run) | {"vm_state": states.RESIZED, "launched_at": clock.utcnow()}
    if power_state is not None:
        values["power_state"] = power_state
    if run.params.auto_disk_config is not None:
        values["auto_disk_config"] = run.params.auto_disk_config
    revert_params = Move(
        run.params.migration, destination=get_source(run), stopped=run.params.stopped, cross_cell=run.params.cross_cell
    )
    return finish_on_destination.end_task(
        api,
        run,
        values,
        update_migration(run, status="finished", revert=msgspec.to_builtins(revert_params)),
        _start_cell_change(api, run),
    )


def on_resize_error(api: ApiContext, run: MoveRun, failure: Failure) -> Write:
    """Set the server to VERIFY_RESIZE despite a failure after it got its new host, so that the user can revert."""
    finish_on_destination.try_once(api, run, finish_on_destination.disconnect_source)
    return on_resize_done(api, run, states.POWER_PAUSED if failure.step == "run" and not run.params.stopped else None)


def on_resize_failed(api: ApiContext, run: MoveRun, _failure: Failure) -> Write:
    """Mark the migration as failed. The server keeps its state and its flavor."""
    _update_flavor_usage(api, run)
    return finish_on_destination.end_task(api, run, {}, update_migration(run, status="error"))


def on_revert_done(api: ApiContext, run: MoveRun, failure: Failure | None = None) -> Write:
    """Set the server to ACTIVE or STOPPED, as before the resize, and mark the migration as reverted."""
    _update_flavor_usage(api, run, get_destination(run))
    return finish_on_destination.end_task(
        api,
        run,
        finish_on_destination.get_final_state(run, failure),
        update_migration(run, status="reverted"),
        _start_cell_change(api, run),
    )


def on_revert_error(api: ApiContext, run: MoveRun, failure: Failure) -> Write:
    """Finish a resize revert that failed after the server was assigned back to its original host.

    The server is set to ERROR if the original guest is not running.
    """
    agent_commands.send_once(api, run, guest_discard, _build_discard_old_request, get_source_host(run))
    finish_on_destination.try_once(api, run, release_copy)
    return on_revert_done(api, run, failure)


def on_revert_failed(api: ApiContext, run: MoveRun, _failure: Failure) -> Write:
    """Return the server to VERIFY_RESIZE after a failed revert."""
    _update_flavor_usage(api, run)
    return finish_on_destination.end_task(api, run, {}, update_migration(run, status="finished"))


def _start_cell_change(api: ApiContext, run: MoveRun) -> Write:
    """Return the SQL callback that starts workflow `change_cell` if the server's new host is in another cell."""
    cell = hosts.get_cell(api, get_destination_host(run) or "").uuid if run.params.cross_cell else run.database

    def write(connection: Connection) -> None:
        server = servers.read(connection, run.subject) if cell != run.database else None
        if server is not None and server.task_state is None:
            update_migration(run, cross_cell_move=True)(connection)
            start_follow_up(connection, api, run.ctx, run.database, server, run.order, "change-cell", ChangeCell(cell))

    return write


def _update_flavor_usage(api: ApiContext, run: MoveRun, reached: Location | None = None) -> None:
    """Update the server's quota usage to its current flavor; store the flavor of `reached` in its request spec."""
    server = servers.get(api.cells.database(run.database), run.subject) if run.params.flavor else None
    if server is None:
        return
    with api.cells.api.write() as connection:
        build_requests.set_size(connection, run.subject, server.vcpus, server.memory_mb)
        if reached is not None:
            devices = from_json(reached.pci_requests) if reached.pci_requests else ()
            build_requests.update_spec(connection, run.subject, flavor=reached.flavor, pci_requests=devices)
