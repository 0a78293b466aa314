"""Workflows `rescue` and `unrescue`, in the server's cell.

After a failure the server is in ERROR, unless the agent reports that the guest is unchanged. A hard reboot repairs it.
"""

from __future__ import annotations

from kilonova.bus import guest_commands
from kilonova.bus.calls import GUEST_UNHARMED
from kilonova.bus.guest import Image
from kilonova.bus.guest_commands import CommandId, guest_rescue, guest_unrescue
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.rescue import RescueParams
from kilonova.compute.servers.storage import shares
from kilonova.core import clock, states
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    Failure,
    NoParams,
    NoState,
    Outcome,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import guest_shares, guest_spec
from kilonova.workflows.steps.preempt import change_unless_overridden, wait_for_cancelled

_SETTLE = "Waits for a workflow that an administrator has cancelled by resetting the server's state."


@declare
def rescue() -> Workflow[RescueParams, NoState]:
    """Boot a guest from a rescue image, with its own root disk attached as a secondary disk."""
    return Workflow(
        "rescue",
        RescueParams,
        NoState,
        (
            Step("settle", wait_for_cancelled(starts=lambda run: True), NOTHING, why=_SETTLE),
            Step(
                "rescue",
                start_rescue,
                NOTHING,
                why="The guest's own disks are not changed, and unrescue ends it.",
                notifies=("exists",),
                tries=TRIES,
            ),
        ),
        on_done=on_rescue_done,
        on_failed=on_failed,
    )


@declare
def unrescue() -> Workflow[NoParams, NoState]:
    """Start a rescued guest from its own disks again."""
    return Workflow(
        "unrescue",
        NoParams,
        NoState,
        (
            Step("settle", wait_for_cancelled(starts=lambda run: True), NOTHING, why=_SETTLE),
            Step("unrescue", end_rescue, NOTHING, why="It can be repeated after the rescue has ended.", tries=TRIES),
        ),
        on_done=on_unrescue_done,
        on_failed=on_failed,
    )


def _get_host(run: AnyRun) -> str | None:
    return run.order.host


def _build_rescue_request(api: ApiContext, run: Run[RescueParams, NoState], ticket: CommandId) -> guest_commands.Rescue:
    params = run.params
    password = api.passwords.open(params.sealed_password) if params.sealed_password else None
    guest = guest_spec.build_current_guest(api, run, password, verify_image=True)
    return guest_commands.Rescue(ticket, guest, Image(params.image, params.properties), params.device, params.bus)


def _build_unrescue_request(api: ApiContext, run: AnyRun, ticket: CommandId) -> guest_commands.Unrescue:
    return guest_commands.Unrescue(ticket, guest_spec.build_current_guest(api, run))


_START = command(guest_rescue, build=_build_rescue_request, host=_get_host, seconds=1800)
_END = command(guest_unrescue, build=_build_unrescue_request, host=_get_host, seconds=600)


def start_rescue(api: ApiContext, run: Run[RescueParams, NoState]) -> Outcome[NoState]:
    """Have the agent start the guest from the rescue image, with the current connections of volumes and ports."""
    return guest_spec.refresh_connections(api, run) or _START(api, run)


def end_rescue(api: ApiContext, run: AnyRun) -> Outcome[NoState]:
    """Have the agent start the guest from its own disks again."""
    return guest_spec.refresh_connections(api, run) or _END(api, run)


def on_rescue_done(api: ApiContext, run: AnyRun) -> Write:
    """Set the server to RESCUED."""
    values = {"vm_state": states.RESCUED, "power_state": states.RUNNING, "launched_at": clock.utcnow()}
    return _write(api, run, running=True, **values)


def on_unrescue_done(api: ApiContext, run: AnyRun) -> Write:
    """Set the server to ACTIVE."""
    return _write(api, run, running=True, vm_state=states.ACTIVE, power_state=states.RUNNING)


def on_failed(api: ApiContext, run: AnyRun, failure: Failure) -> Write:
    """Set the server to ERROR, unless its guest is known to be unchanged."""
    unchanged = failure.code == GUEST_UNHARMED or not guest_spec.has_refreshed_connections(run)
    return _write(api, run) if unchanged else _write(api, run, vm_state=states.ERROR)


def _write(api: ApiContext, run: AnyRun, *, running: bool = False, **values: object) -> Write:
    def more(connection: Connection) -> None:
        guest_spec.store_connections(run, connection)
        if running:
            guest_shares.set_status(run, connection, shares.ACTIVE)

    return change_unless_overridden(api, run, {"task_state": None, **values}, more)
