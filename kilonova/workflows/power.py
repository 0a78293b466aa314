"""Workflow `power`, in the server's cell: brings a guest to the power state that the action asks for.

After a failure, the server normally keeps its state and gets a fault. A failed suspend, resume or hard reboot sets it
to ERROR, unless the guest is known to be unchanged. A start also ends in ERROR if a share cannot be mounted.

Once the API has accepted a later action on the server, this workflow no longer updates the server.
"""

from __future__ import annotations

from typing import Any, Final, Literal

from kilonova.bus.calls import GUEST_UNHARMED, SHARE_FAILED
from kilonova.bus.guest_commands import CommandId, Power, Reboot, guest_power, guest_reboot
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage import shares
from kilonova.core import states
from kilonova.core.data_classes import dataclass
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
from kilonova.workflows.steps.preempt import change_unless_overridden, skip_if_none_cancelled, wait_for_cancelled

PowerRun = Run[NoParams, NoState]


@declare
def power() -> Workflow[NoParams, NoState]:
    """Start, stop, reboot, pause, unpause, suspend or resume a guest."""
    return Workflow(
        "power",
        NoParams,
        NoState,
        (
            Step(
                "settle",
                wait_for_cancelled(starts=lambda run: OUTCOMES[run.order.row].starts),
                NOTHING,
                why="A hard reboot replaces a pause that hangs, whose command must not come after the reboot's.",
                at_once=lambda api, run: None if OUTCOMES[run.order.row].starts else skip_if_none_cancelled(api, run),
            ),
            Step(
                "power",
                change_power,
                NOTHING,
                why="A guest that starts gets its volumes and interfaces as they are connected now. Nothing to undo: a "
                "guest that did not reach the state is left as it is.",
                tries=TRIES,
            ),
        ),
        on_done=on_done,
        on_failed=on_failed,
    )


@dataclass(frozen=True, slots=True)
class PowerOutcome:
    """The agent command of a power action, and the server's states after the action.

    command: the power state to request from the compute agent.
    vm_state, power_state: the server's states after success.
    error: whether a failure sets the server to ERROR, because the guest's state is then unknown.
    starts: whether the action may start a stopped guest. If so, current port bindings and volume connection details are
        fetched first.
    """

    command: Literal["running", "paused", "shutdown", "suspended", "reboot-soft", "reboot-hard"]
    vm_state: str
    power_state: int
    error: bool = False
    starts: bool = False


OUTCOMES: Final[dict[str, PowerOutcome]] = {
    "os-start": PowerOutcome("running", states.ACTIVE, states.RUNNING, starts=True),
    "os-stop": PowerOutcome("shutdown", states.STOPPED, states.SHUTDOWN),
    "stop-crashed": PowerOutcome("shutdown", states.STOPPED, states.SHUTDOWN),
    "power-update-on": PowerOutcome("running", states.ACTIVE, states.RUNNING, starts=True),
    "power-update-off": PowerOutcome("shutdown", states.STOPPED, states.SHUTDOWN),
    "reboot-soft": PowerOutcome("reboot-soft", states.ACTIVE, states.RUNNING),
    "reboot-hard": PowerOutcome("reboot-hard", states.ACTIVE, states.RUNNING, error=True, starts=True),
    "pause": PowerOutcome("paused", states.PAUSED, states.POWER_PAUSED),
    "unpause": PowerOutcome("running", states.ACTIVE, states.RUNNING),
    "suspend": PowerOutcome("suspended", states.SUSPENDED, states.POWER_SUSPENDED, error=True),
    "resume": PowerOutcome("running", states.ACTIVE, states.RUNNING, error=True),
}


def _get_host(run: AnyRun) -> str | None:
    return run.order.host


def _build_power_request(api: ApiContext, run: PowerRun, ticket: CommandId) -> Power:
    command = OUTCOMES[run.order.row].command
    if guest_spec.has_refreshed_connections(run):
        return Power(ticket, command, guest=guest_spec.build_current_guest(api, run))
    if command == "shutdown":
        guest_shares.load(api, run, keys=False)
    return Power(ticket, command, shares=guest_shares.get_loaded(run))


def _build_reboot_request(api: ApiContext, run: PowerRun, ticket: CommandId) -> Reboot:
    return Reboot(ticket, guest_spec.build_current_guest(api, run), guest_spec.get_stored_disks(api, run))


_CHANGE_POWER = command(guest_power, build=_build_power_request, host=_get_host, seconds=600)
_REBUILD_GUEST = command(guest_reboot, build=_build_reboot_request, host=_get_host, seconds=600)


def change_power(api: ApiContext, run: PowerRun) -> Outcome[NoState]:
    """Send the agent the power or reboot command for the action."""
    outcome = OUTCOMES[run.order.row]
    if outcome.starts and (pause := guest_spec.refresh_connections(api, run)) is not None:
        return pause
    return (_REBUILD_GUEST if outcome.command == "reboot-hard" else _CHANGE_POWER)(api, run)


def on_done(api: ApiContext, run: PowerRun) -> Write:
    """Store the vm_state and power_state that the action has reached."""
    outcome = OUTCOMES[run.order.row]
    return _write(api, run, _get_final_state(outcome), shares.ACTIVE if outcome.starts else shares.INACTIVE)


def _get_final_state(outcome: PowerOutcome) -> dict[str, Any]:
    return {"vm_state": outcome.vm_state, "task_state": None, "power_state": outcome.power_state}


def on_failed(api: ApiContext, run: PowerRun, failure: Failure) -> Write:
    """Clear the task_state after a failure, and set the server to ERROR if its guest's state is unknown."""
    values: dict[str, Any] = {"task_state": None}
    outcome = OUTCOMES[run.order.row]
    if failure.code == SHARE_FAILED:
        off = _get_final_state(outcome)  # the guest is off, and a share is still mounted
        return _write(api, run, {**values, "vm_state": states.ERROR} if outcome.starts else off, shares.ERROR)
    if outcome.error and not _is_guest_unchanged(run, failure):
        values["vm_state"] = states.ERROR
    return _write(api, run, values)


def _is_guest_unchanged(run: PowerRun, failure: Failure) -> bool:
    """Return whether a failed power action left the guest unchanged: the agent says so, or got no command."""
    not_sent = (
        failure.step == "power" and OUTCOMES[run.order.row].starts and not guest_spec.has_refreshed_connections(run)
    )
    return failure.code == GUEST_UNHARMED or not_sent


def _write(api: ApiContext, run: PowerRun, values: dict[str, Any], share_status: str | None = None) -> Write:
    def more(connection: Connection) -> None:
        guest_spec.store_connections(run, connection)
        if share_status is not None:
            guest_shares.set_status(run, connection, share_status)

    return change_unless_overridden(api, run, values, more)
