"""Workflow `evacuate`, in the server's cell: rebuilds a server on another host because its host is down.

The server keeps its id, addresses and volumes. The migration stays "done" until the old host has returned and deleted
its guest (`conductor.reconcilers.migrations`).
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from kilonova.bus.guest_commands import CommandId, Power, guest_power
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import protection
from kilonova.compute.servers import evacuation_check
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import clock, states
from kilonova.core.errors import Conflict
from kilonova.db.queries import migrations, servers
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    Done,
    Failure,
    Outcome,
    Parked,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.moves import finish_on_destination
from kilonova.workflows.moves.connect_destination import CONNECT
from kilonova.workflows.moves.finish_on_destination import ACCELERATORS, PLUG, RUN, SPAWN, SWITCH
from kilonova.workflows.moves.scheduling import SCHEDULE, SETTLE, try_on_each_host
from kilonova.workflows.moves.state import (
    MoveRun,
    MoveState,
    get_destination_host,
    get_first_choice,
    get_source_host,
    update_migration,
)
from kilonova.workflows.moves.sync_services import set_group_hosts, sync_if_lease_lost, sync_volumes
from kilonova.workflows.rebuild import mark_rebuild_start

_DETACHED = "source_detached"  # note
_POLL_INTERVAL_S = 5.0  # a host that has just died looks alive until its last heartbeat is old enough


@declare
def evacuate() -> Workflow[Move, MoveState]:
    """Rebuild a server on another host because its host is down. After a failure it is on the old host."""
    steps = (
        replace(SETTLE, notifies=("evacuate",)),
        Step(
            "check",
            check_host,
            NOTHING,
            why="A live migration may have saved the guest meanwhile. A host that is only silent may still run it.",
            tries=TRIES,
        ),
        SCHEDULE,
        mark_rebuild_start(
            Step(
                "fence",
                fence,
                finish_on_destination.restore_source_accelerators,
                why="A host that was forced down may still run the guest. If its agent answers, it switches it off.",
                tries=TRIES,
                event_host=get_first_choice,
            )
        ),
        try_on_each_host(
            ACCELERATORS,
            replace(CONNECT, task_state="rebuild_block_device_mapping"),
            replace(SPAWN, task_state="rebuild_spawning"),
            PLUG,
        ),
        SWITCH,
        replace(
            RUN,
            do=detach_source_and_run,
            why="The old host may only be cut off and still write, so it loses the volumes before the new guest runs.",
            tries=10,
        ),
        Step(
            "release",
            sync_if_lease_lost(release),
            NOTHING,
            why="The old host loses the shares, and the server no longer counts there.",
            tries=10,
        ),
    )
    return Workflow(
        "evacuate",
        Move,
        MoveState,
        steps,
        "switch",
        on_done,
        on_failed,
        on_error,
        before_undo=finish_on_destination.guard_undo,
    )


class AlreadyMigrated(Conflict):
    """A live migration moved the server off the failed host while the evacuation was waiting for it."""

    code, message = "left_already", "The server has left the host that is down, and needs no evacuation."


def check_host(api: ApiContext, run: MoveRun) -> None:
    """Raise AlreadyMigrated if the server has left the host, and HostMayRunGuest unless that is known to be off."""
    database = api.cells.database(run.database)
    with database.read() as connection:
        migration = migrations.get(connection, run.params.migration)
    if migration is not None and migration.source_compute != get_source_host(run):
        raise AlreadyMigrated
    if run.params.checks_source:
        evacuation_check.require_off(api, database, get_source_host(run) or "")


def _build_power_off_request(_api: ApiContext, _run: MoveRun, ticket: CommandId) -> Power:
    return Power(ticket, "shutdown", timeout=0, if_there=True)


_SWITCH_OFF = command(guest_power, build=_build_power_off_request, host=get_source_host)


def fence(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Wait until the old host's agent has powered off the guest to be evacuated, or has stopped its heartbeats.

    Raises CommandFailed if the agent fails to power the guest off.
    """
    agent = hosts.get_agent_uncached(api, get_source_host(run) or "")
    outcome = _SWITCH_OFF(api, run) if agent is not None and agent.alive else None
    if isinstance(outcome, Parked):
        return Parked(outcome.waits, _POLL_INTERVAL_S)
    finish_on_destination.release_source_accelerators(api, run, restorable=run.order.row == protection.ACTION.name)
    return Done(write=update_migration(run, status="pre-migrating"))


def detach_source_and_run(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Delete the old host's volume attachments, then let the new guest run."""
    if _DETACHED not in run.notes and any(disk.volume_id for disk in run.state.source_disks):
        sync_volumes(api, run)
        run.note(_DETACHED, True)
    return RUN.do(api, run)


def release(api: ApiContext, run: MoveRun) -> None:
    """Release the server's volumes, shares, allocation and server group reservation on the old host."""
    finish_on_destination.disconnect_source(api, run)
    api.placement.delete_allocations(run.params.migration)
    set_group_hosts(api, run.state.group, run.subject, get_destination_host(run))


def on_done(api: ApiContext, run: MoveRun, failure: Failure | None = None) -> Write:
    """Set the server to ACTIVE or STOPPED on its new host, and mark the migration as done."""
    values = finish_on_destination.get_final_state(run, failure) | {"launched_at": clock.utcnow()}
    return finish_on_destination.end_task(api, run, values, update_migration(run, status="done"))


def on_error(api: ApiContext, run: MoveRun, failure: Failure) -> Write:
    """Finish an evacuation that failed after the server was assigned to its new host in the database.

    The server is set to ERROR if its guest is not running.
    """
    finish_on_destination.try_once(api, run, release)
    return on_done(api, run, failure)


def on_failed(api: ApiContext, run: MoveRun, failure: Failure) -> Write:
    """Set the server to ERROR after a failed evacuation, so that it can be evacuated again.

    The server keeps its state if the evacuation was cancelled, unnecessary or unsafe, or a forced host could not be
    claimed. So it does in a host's recovery, which leaves it as it would be without the attempt.
    """
    unscheduled = not run.state.selections
    harmless = ("cancelled", AlreadyMigrated.code, evacuation_check.HostMayRunGuest.code)
    keeps_state = failure.code in harmless or (unscheduled and run.params.forced)
    values: dict[str, Any] = {} if keeps_state else {"vm_state": states.ERROR}
    if not keeps_state and run.order.row == protection.ACTION.name:
        values = _get_state_without_attempt(api, run)
    return finish_on_destination.end_task(
        api, run, values, update_migration(run, status="error" if unscheduled else "failed")
    )


def _get_state_without_attempt(api: ApiContext, run: MoveRun) -> dict[str, Any]:
    """Return the state of a server that a recovery could not move. A start or stop that it has cancelled counts."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None or server.vm_state != (states.ACTIVE if run.params.stopped else states.STOPPED):
        return {}
    return finish_on_destination.get_final_state(run)
