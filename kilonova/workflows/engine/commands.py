"""Step functions that send a command to an agent and wait for the agent's report."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.bus.calls import COMMANDS, WORKFLOW_OVERRIDDEN, CommandReport
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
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


def command(
    row: Call[Any, Any],
    *,
    build: RequestBuilder,
    host: Callable[[AnyRun], str | None],
    seconds: float = 3600.0,
    done: Callable[[Any, AnyRun, dict[str, Any]], Done[Any]] | None = None,
) -> StepFunction[Any, Any]:
    """Return a step function that sends one command to the agent of `host(run)` and waits for its report.

    build(api, run, ticket) builds the request. It is called again after a restart or an adoption, and must then return
    an equal request, except for the ticket's epoch. done(api, run, result) converts the agent's result to the step's
    outcome. host(run) returns None if there is nothing to do, as in undo functions that run before a host was chosen.

    The step raises CommandFailed with the code that the agent reports, which is GUEST_UNHARMED if the guest is
    unchanged. The code is "command_timeout" if no report arrives within `seconds` of the step's start, and "no_agent"
    if the host never had an agent; these two are retriable.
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
        run.open_command(row, build(api, run, ticket), ticket)
        return Parked(((COMMAND, ticket.id),), remaining)

    return run_command


def to_event_payload(report: CommandReport) -> dict[str, Any]:
    """Return the payload of the event that carries an agent's report."""
    return {
        "ok": report.ok,
        "result": report.result,
        "error_code": report.error_code,
        "error": report.error,
        "retriable": report.retriable,
        "phases": report.phases,
    }


def _get_result(report: DeliveredEvent) -> dict[str, Any]:
    """Return the result in an agent's report. Raises CommandFailed if the command failed."""
    if report.payload["ok"]:
        return dict(report.payload["result"])
    code = report.payload["error_code"] or CommandFailed.code
    raise CommandFailed(
        code, report.payload["error"] or f"The command failed: {code}", retriable=report.payload["retriable"]
    )
