"""Workflows `soft_delete` and `restore`, in the server's cell.

A soft-deleted server keeps its host, disks, volumes and ports. Its guest is off, and it does not count against quotas.
"""

from __future__ import annotations

from kilonova.bus.guest_commands import CommandId, Power, guest_power
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage import shares
from kilonova.core import clock, states
from kilonova.db.queries import build_requests, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    CommandFailed,
    Failure,
    NoParams,
    NoState,
    Outcome,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.moves.confirm_resize import DROP_ORIGINAL
from kilonova.workflows.steps import agent_commands, guest_shares, guest_spec
from kilonova.workflows.steps.preempt import change_unless_overridden, skip_if_none_cancelled, wait_for_cancelled
from kilonova.workflows.steps.request_guard import require_response


@declare
def soft_delete() -> Workflow[NoParams, NoState]:
    """Power a guest off and mark its server as soft-deleted. The server can be restored until it is reclaimed."""
    return Workflow(
        "soft_delete",
        NoParams,
        NoState,
        (
            Step(
                "settle",
                wait_for_cancelled(),
                NOTHING,
                why="The workflows that the deletion has cancelled undo their steps first.",
                at_once=skip_if_none_cancelled,
            ),
            Step(
                "stop",
                stop,
                NOTHING,
                why="If the agent is down, the guest is switched off when it returns.",
                tries=TRIES,
            ),
            DROP_ORIGINAL,
        ),
        on_done=on_soft_delete_done,
        on_failed=on_soft_delete_failed,
    )


@declare
def restore() -> Workflow[NoParams, NoState]:
    """Start the guest of a soft-deleted server. After a failure the server can still be restored."""
    return Workflow(
        "restore",
        NoParams,
        NoState,
        (
            Step(
                "settle",
                require_response(wait_for_cancelled(starts=lambda run: True)),
                NOTHING,
                why="Waits for a workflow that an administrator has cancelled by resetting the server's state.",
            ),
            Step(
                "start",
                start,
                NOTHING,
                why="The guest gets its volumes and interfaces as they are connected now.",
                tries=TRIES,
            ),
        ),
        on_done=on_restore_done,
        on_failed=on_restore_failed,
    )


def _get_host(run: AnyRun) -> str | None:
    return run.order.host


def _build_power_off_request(api: ApiContext, run: AnyRun, ticket: CommandId) -> Power:
    guest_shares.load(api, run, keys=False)
    return Power(ticket, "shutdown", 0, shares=guest_shares.get_loaded(run))


def _build_power_on_request(api: ApiContext, run: AnyRun, ticket: CommandId) -> Power:
    return Power(ticket, "running", guest=guest_spec.build_current_guest(api, run))


_SWITCH_OFF = agent_commands.while_agent_up(
    command(guest_power, build=_build_power_off_request, host=_get_host, seconds=600),
    _get_host,
    agent_commands.leave_guest,
)
_SWITCH_ON = command(guest_power, build=_build_power_on_request, host=_get_host, seconds=600)


def stop(api: ApiContext, run: AnyRun) -> Outcome[NoState]:
    """Have the agent power the guest off. A guest that is missing on the hypervisor counts as off."""
    try:
        return _SWITCH_OFF(api, run)
    except CommandFailed as error:
        if error.error_code != "guest_not_found":
            raise
    return None


def start(api: ApiContext, run: AnyRun) -> Outcome[NoState]:
    """Have the agent start the guest."""
    return guest_spec.refresh_connections(api, run) or _SWITCH_ON(api, run)


def on_soft_delete_done(api: ApiContext, run: AnyRun) -> Write:
    """Set the server to SOFT_DELETED, and store the time in `deleted_at`."""
    _set_counted(api, run, False)
    values = {"vm_state": states.SOFT_DELETED, "power_state": states.SHUTDOWN, "deleted_at": clock.utcnow()}
    return _write(api, run, shares.INACTIVE, **values)


def on_soft_delete_failed(api: ApiContext, run: AnyRun, failure: Failure) -> Write:
    """Clear the task_state after a failed soft delete. The server keeps its vm_state."""
    _sync_quota_usage(api, run)
    return _write(api, run)


def on_restore_done(api: ApiContext, run: AnyRun) -> Write:
    """Set the server to ACTIVE."""
    return _write(api, run, shares.ACTIVE, vm_state=states.ACTIVE, power_state=states.RUNNING, deleted_at=None)


def on_restore_failed(api: ApiContext, run: AnyRun, failure: Failure) -> Write:
    """Clear the task_state after a failed restore. The server stays soft-deleted."""
    _sync_quota_usage(api, run)
    return _write(api, run)


def _sync_quota_usage(api: ApiContext, run: AnyRun) -> None:
    """Count the server against quotas unless it is deleted. A later action may have changed its state."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is not None:
        _set_counted(api, run, server.vm_state != states.SOFT_DELETED and server.task_state != "deleting")


def _set_counted(api: ApiContext, run: AnyRun, counted: bool) -> None:
    """Set whether the server counts against quotas. Idempotent."""
    with api.cells.api.write() as connection:
        build_requests.queue_delete(connection, run.subject, queued=not counted)


def _write(api: ApiContext, run: AnyRun, share_status: str | None = None, **values: object) -> Write:
    def more(connection: Connection) -> None:
        guest_spec.store_connections(run, connection)
        if share_status is not None:
            guest_shares.set_status(run, connection, share_status)

    return change_unless_overridden(api, run, {"task_state": None, **values}, more)
