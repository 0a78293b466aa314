"""Workflow `change_password`, in the server's cell. It does not change the server's vm_state."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.change_password import PasswordChange
from kilonova.workflows.engine.step import (
    NOTHING,
    AnyRun,
    Failure,
    NoState,
    Run,
    Step,
    StepFailed,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps.preempt import change_unless_overridden, skip_if_none_cancelled, wait_for_cancelled
from kilonova.workflows.steps.request_guard import require_response


@declare
def change_password() -> Workflow[PasswordChange, NoState]:
    """Record the result of a request to change a guest's administrator password."""
    return Workflow(
        "change_password",
        PasswordChange,
        NoState,
        (
            Step(
                "settle",
                wait_for_cancelled(),
                NOTHING,
                why="Waits for a workflow that an administrator has cancelled by resetting the server's state.",
                at_once=skip_if_none_cancelled,
            ),
            Step(
                "record",
                require_response(record),
                NOTHING,
                why="The request has asked the guest, which answers at once. A refusal is a fault of the server.",
            ),
        ),
        on_done=on_done,
        on_failed=on_failed,
    )


class PasswordRefused(StepFailed):
    """The guest rejected the new administrator password."""

    code, message = "password_refused", "The administrator's password is unchanged: {reason}"


def record(_api: ApiContext, run: Run[PasswordChange, NoState]) -> None:
    """Fail if the guest has refused the password."""
    if run.params.refusal:
        raise PasswordRefused(reason=run.params.refusal)


def on_done(api: ApiContext, run: AnyRun) -> Write:
    """Clear the server's task_state, so that it accepts the next action."""
    return change_unless_overridden(api, run, {"task_state": None})


def on_failed(api: ApiContext, run: AnyRun, _failure: Failure) -> Write:
    """Clear the server's task_state after the password change has failed."""
    return on_done(api, run)
