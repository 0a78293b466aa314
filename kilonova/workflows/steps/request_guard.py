"""Fails a workflow if its API request called another OpenStack service and got no response.

The check wraps the workflow's first step. See `compute.crash_safe_call`.
"""

from __future__ import annotations

from typing import Any

from kilonova.workflows.engine.step import AnyRun, Outcome, StepFailed, StepFunction


class RequestLost(StepFailed):
    """The API request ended before the other service responded, so it is unknown whether the call took effect."""

    code, message = "request_lost", "The request ended before another service had answered; what was begun is undone."


def require_response(act: StepFunction[Any, Any]) -> StepFunction[Any, Any]:
    """Wrap a step function so that it raises RequestLost if the API request's call to a service got no response.

    The failure makes the engine undo the workflow.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        if not run.order.answered:
            raise RequestLost
        return act(api, run)

    return do
