"""Workflow step functions that send a command to a compute agent and wait for its result."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.bus.agent_features import AgentTooOld
from kilonova.bus.calls import COMMANDS, WORKFLOW_OVERRIDDEN, CommandReport
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
from kilonova.compute.servers import key_access
from kilonova.workflows.engine.step import (
    COMMAND,
    AnyRun,
    CommandFailed,
    DeliveredEvent,
    Done,
    Outcome,
    Parked,
    StepFunction,
)

RequestBuilder = Callable[[Any, AnyRun, CommandId], Any]
_REGISTRATION_S = 60.0
_NEW_RELEASE_S = 30.0
"""How long a step waits for an agent that may just have been upgraded, and whose report is not in the cache yet."""


def command(
    row: Call[Any, Any],
    *,
    build: RequestBuilder,
    host: Callable[[AnyRun], str | None],
    seconds: float = 3600.0,
    done: Callable[[Any, AnyRun, dict[str, Any]], Done[Any]] | None = None,
) -> StepFunction[Any, Any]:
    """Return a workflow step function that sends one command to a host's agent and waits for the result.

    row: the RPC method. host(run): returns the host, or None if there is nothing to do, as in an undo before a host was
    chosen.

    build(api, run, command_id): builds the request. It is called again after a conductor restart or takeover, and must
    then return an equal request, apart from the ownership epoch in the command id.

    done(api, run, result): converts the agent's result to the step's outcome.

    The step raises CommandFailed with the agent's error code, which is GUEST_UNHARMED if the guest is unchanged. Three
    other codes are retriable: "command_timeout" if no result arrives within `seconds` of the step's start, "no_agent"
    if no agent registers the host within a minute, and "agent_too_old" if its agent lacks a part of the request.
    """
    if row.name not in COMMANDS:
        raise ValueError(f"{row.name} is no command to an agent")

    def run_command(api: Any, run: AnyRun) -> Outcome[Any]:
        target_host = host(run)
        if target_host is None:
            return Done()
        ticket = run.ticket(target_host)
        report = run.event(COMMAND, ticket.id)
        if report is not None:
            if run.undoing and report.payload["error_code"] == WORKFLOW_OVERRIDDEN:
                return Done()  # the database was restored; the host did its part before the later workflow began
            result = _get_result(report)
            return done(api, run, result) if done else Done()
        remaining = seconds - run.elapsed
        if remaining <= 0:
            raise CommandFailed(
                "command_timeout", f"{row.name} on {target_host}: no report in {seconds:g} seconds", retriable=True
            )
        try:
            run.open_command(row, key_access.add_token(api, run.order, build(api, run, ticket)), ticket)
        except CommandFailed as error:
            if error.error_code != "no_agent" or run.elapsed >= _REGISTRATION_S:
                raise
            return Parked((), 2.0)
        except AgentTooOld as error:
            if run.elapsed >= _NEW_RELEASE_S:
                raise CommandFailed(error.code, error.text, retriable=True) from error
            return Parked((), 2.0)
        return Parked(((COMMAND, ticket.id),), remaining)

    return run_command


def to_event_payload(report: CommandReport) -> dict[str, Any]:
    """Convert an agent's report on a finished command to the payload of a workflow event."""
    return {
        "ok": report.ok,
        "result": report.result,
        "error_code": report.error_code,
        "error": report.error,
        "retriable": report.retriable,
        "phases": report.phases,
    }


def _get_result(report: DeliveredEvent) -> dict[str, Any]:
    """Return the result from an agent's report on a command. Raises CommandFailed if the command failed."""
    if report.payload["ok"]:
        return dict(report.payload["result"])
    code = report.payload["error_code"] or CommandFailed.code
    raise CommandFailed(
        code, report.payload["error"] or f"The command failed: {code}", retriable=report.payload["retriable"]
    )
