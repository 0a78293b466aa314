"""Workflow `live_migration`, in the server's cell: moves a running guest to another host.

The hypervisors decide when the guest switches hosts, so no fixed step is the point of no return. After a failure, each
undo function cleans up the host that does not have the guest (see `live_migration_steps`).
"""

from __future__ import annotations

from dataclasses import replace

from kilonova.bus.live_migration import ABORTED
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.migration_setup import Move
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.state_machine import CANCELLED
from kilonova.workflows.engine.step import NOTHING, TRIES, Failure, Outcome, Step, Workflow, Write, declare
from kilonova.workflows.moves import finish_on_destination, live_migration_connections, live_migration_steps
from kilonova.workflows.moves.live_migration_steps import GuestLost, has_moved
from kilonova.workflows.moves.scheduling import SCHEDULE, SETTLE, try_on_each_host, unschedule
from kilonova.workflows.moves.state import MoveRun, MoveState, MoveStep, get_destination_host, update_migration
from kilonova.workflows.moves.sync_services import set_group_hosts, sync_if_lease_lost
from kilonova.workflows.steps import agent_commands, vif_plugging


@declare
def live_migration() -> Workflow[Move, MoveState]:
    """Move a running guest to another host. After a failure the server is on whichever host has the guest."""
    steps = (
        SETTLE,
        replace(SCHEDULE, undo=sync_if_lease_lost(release_other_host)),
        Step(
            "describe",
            live_migration_steps.describe,
            NOTHING,
            why="A destination must know the CPU and the disk files.",
        ),
        try_on_each_host(*_build_preparation_steps()),
        Step(
            "plug",
            sync_if_lease_lost(plug),
            NOTHING,
            why="The network service prepares the interfaces on the destination. The undo of `connect` ends that.",
            tries=TRIES,
            event="compute_pre_live_migration",
            event_host=get_destination_host,
            notifies=("live_migration_pre.start",),
        ),
        Step(
            "migrate",
            live_migration_steps.migrate,
            live_migration_steps.find_guest,
            why="The source queues and sends the guest. Then ports and row follow. The undo learns where the guest is.",
            event="compute_live_migration",
            notifies=("live_migration_pre.end",),
        ),
        Step(
            "land",
            live_migration_steps.land,
            NOTHING,
            why="The destination takes the guest over, and says whether it runs.",
            event="compute_post_live_migration_at_destination",
            event_host=get_destination_host,
            notifies=("live_migration_post.start", "live_migration_post_dest.start"),
        ),
        Step(
            "withdraw",
            live_migration_steps.clear_source,
            NOTHING,
            why="The source disconnects volumes, and deletes the disks that were copied.",
        ),
        Step(
            "release",
            sync_if_lease_lost(release),
            NOTHING,
            why="The source loses its bindings and attachments, and the migration its allocations.",
            tries=10,
        ),
    )
    return Workflow(
        "live_migration", Move, MoveState, steps, on_done=on_end, on_failed=on_end, notifies=_list_notifications
    )


def _build_preparation_steps() -> tuple[MoveStep, ...]:
    return (
        Step(
            "connect",
            sync_if_lease_lost(
                agent_commands.retry_while_unreachable(live_migration_connections.connect, get_destination_host)
            ),
            sync_if_lease_lost(live_migration_connections.disconnect_other_host),
            why="The destination gets inactive port bindings and its own volume attachments. The source keeps its own.",
            tries=TRIES,
        ),
        Step(
            "offer",
            live_migration_steps.offer,
            live_migration_steps.clear_other_host,
            why="The destination claims CPUs and devices, and waits. The undo clears the host without the guest.",
            event="compute_check_can_live_migrate_destination",
            event_host=get_destination_host,
        ),
        Step(
            "check",
            live_migration_steps.check,
            NOTHING,
            why="The source compares its guest with the offer, and finds out which disks it has to copy.",
            event="compute_check_can_live_migrate_source",
        ),
    )


def plug(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Set `migrating_to` on the ports, and wait for network-vif-plugged if so configured.

    Raises VifsNotPlugged if the events do not arrive.
    """
    if vif_plugging.DOWN_NOTE not in run.notes and (down := live_migration_connections.announce(api, run)):
        run.note(vif_plugging.DOWN_NOTE, down)
    wait = vif_plugging.wait_until_plugged(live_migration_connections.get_awaited_vifs, lambda _api, _run: None)
    return wait(api, run) if api.settings.live_migration_wait_for_vif_plug else None


def release(api: ApiContext, run: MoveRun) -> None:
    """Release the server's port bindings, attachments, allocation and server group reservation on the source."""
    live_migration_connections.disconnect_other_host(api, run)
    release_other_host(api, run)


def release_other_host(api: ApiContext, run: MoveRun) -> None:
    """Release the allocation and the server group reservation on the host that does not have the guest."""
    if has_moved(run):
        api.placement.delete_allocations(run.params.migration)
        set_group_hosts(api, run.state.group, run.subject, get_destination_host(run))
    else:
        unschedule(api, run)


def on_end(api: ApiContext, run: MoveRun, failure: Failure | None = None) -> Write:
    """Record the result of the migration. The server keeps its vm_state, or goes to ERROR if its guest may be lost."""
    values, code = live_migration_steps.get_final_state(run), failure.code if failure else ""
    lost = "vm_state" in values

    def explain(connection: Connection) -> None:
        if lost and code == CANCELLED:  # for which the recorder adds no fault
            servers.add_fault(connection, run.subject, 500, GuestLost.message, "", None)

    return finish_on_destination.end_task(
        api, run, values, update_migration(run, status="error" if lost else _get_migration_status(run, code)), explain
    )


def _get_migration_status(run: MoveRun, code: str) -> str:
    if has_moved(run):
        return "completed"
    if code in (CANCELLED, ABORTED):
        return "cancelled"
    return "error" if run.state.plan is None else "failed"


def _list_notifications(run: MoveRun) -> list[str]:
    """Return the names of the final notifications, which depend on the outcome of the migration."""
    names = [
        f"{control}.{phase}"
        for control in live_migration_steps.CONTROL_EVENTS
        if control in run.notes
        for phase in ("start", "end")
    ]
    if has_moved(run):
        names += ("post_dest.end", "post.end")
    elif run.state.plan is not None:
        names += ("rollback.start", "rollback_dest.start", "rollback_dest.end", "rollback.end")
    return [f"live_migration_{name}" for name in names]
