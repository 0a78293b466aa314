"""Fails a workflow if its API request called another OpenStack service and got no response.

The check wraps the workflow's first step. See `compute.crash_safe_call`.
"""

from __future__ import annotations

from typing import Any

from kilonova.workflows.engine.step import AnyRun, Outcome, Parked, StepFailed, StepFunction
from kilonova.workflows.steps.preempt import wait_for_workflows

_WAIT_FOR_STARTS = wait_for_workflows(lambda run: run.order.starts_during_call)


class RequestLost(StepFailed):
    """The API request ended before the other service responded, so it is unknown whether the call took effect."""

    code, message = "request_lost", "The request ended before another service had answered; what was begun is undone."


def require_response(act: StepFunction[Any, Any]) -> StepFunction[Any, Any]:
    """Wrap a step function so that it raises RequestLost if the API request's call to a service got no response.

    The failure makes the engine undo the workflow. After a response, the step first waits for any start of the guest
    that has overtaken the call.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        if not run.order.answered:
            raise RequestLost
        waiting = _WAIT_FOR_STARTS(api, run)
        return waiting if isinstance(waiting, Parked) else act(api, run)

    return do
