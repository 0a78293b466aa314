"""Step functions for commands to agents that may be down.

A step gives up after the agent has been down for a minute, without waiting for the command's timeout. The guest may
then remain on the host; `conductor.reconcilers.guests` removes it when the agent returns.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from datetime import UTC
from typing import Any

import msgspec

from kilonova.bus.guest_commands import CLOSING, Power, guest_power
from kilonova.bus.rpc_method import Call
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.workflows.engine.commands import RequestBuilder, command
from kilonova.workflows.engine.step import COMMAND, AnyRun, CommandFailed, Done, Outcome, Parked, StepFunction
from kilonova.workflows.evidence import undo_guards
from kilonova.workflows.steps.disks import HostUnreachable

LOG = logging.getLogger(__name__)

AGENT_DOWN_S = 60.0
"""How long an agent must be down before a step gives up. Its first heartbeat after a restart may be late."""
CHECK_INTERVAL_S = 30.0
"""How often a waiting step checks the agent."""
RETRY_INTERVAL_S = 2.0

HostGetter = Callable[[AnyRun], str | None]


def while_agent_up(
    act: StepFunction[Any, Any],
    host: HostGetter,
    on_agent_down: Callable[[AnyRun, str], Outcome[Any]],
    *,
    wait_if_unserved: bool = True,
) -> StepFunction[Any, Any]:
    """Wrap a workflow step that commands a host's agent, so that it stops waiting if the agent stays down.

    act: the step function. host(run): returns the host. on_agent_down(run, host): provides the step's outcome in that
    case. wait_if_unserved: also wait for a host that no agent serves. Creating and deleting a server need not.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        target_host = host(run)
        if target_host is None or run.event(COMMAND, run.ticket(target_host).id) is not None:
            return act(api, run)
        agent = api.agent_of(target_host)
        if agent is not None and agent.up:
            restart_downtime(run, target_host)  # so that the next outage gets the full timeout
            return _shorten_wait(act(api, run))
        if (agent is None and not wait_if_unserved) or _get_downtime(run, target_host) >= AGENT_DOWN_S:
            return on_agent_down(run, target_host)
        return Parked((), RETRY_INTERVAL_S) if agent is None else _shorten_wait(act(api, run))

    return do


def build_command_step(
    row: Call[Any, Any],
    build: RequestBuilder,
    host: HostGetter,
    on_agent_down: Callable[[AnyRun, str], Outcome[Any]],
    **more: Any,
) -> StepFunction[Any, Any]:
    """Return a step function that sends one command to an agent, and calls `on_agent_down` if the agent stays down.

    more: further arguments for `commands.command`.
    """
    return while_agent_up(command(row, build=build, host=host, **more), host, on_agent_down)


def build_start_step(
    act: StepFunction[Any, Any], host: HostGetter, runs_guest: Callable[[ApiContext, AnyRun], bool]
) -> StepFunction[Any, Any]:
    """Wrap a step of a build so that another host is tried if the agent stays down, unless the guest may run there.

    runs_guest(api, run): whether the step's command lets the guest run. A silent host may have executed it, so the step
    then waits until the host responds or is forced down.
    """

    def do(api: ApiContext, run: AnyRun) -> Outcome[Any]:
        def give_up(_run: AnyRun, target_host: str) -> Outcome[Any]:
            agent = hosts.get_agent_uncached(api, target_host)
            if agent is not None and not agent.forced_down and runs_guest(api, run):
                wait = undo_guards.wait_for_host(run, target_host)
                return Parked((*wait.waits, (COMMAND, run.ticket(target_host).id)), wait.seconds)
            return try_another_host(run, target_host)

        return while_agent_up(act, host, give_up, wait_if_unserved=False)(api, run)

    return do


def build_creation_undo(
    row: Call[Any, Any], build: RequestBuilder, host: HostGetter, *, wait_if_unserved: bool = True, **more: Any
) -> StepFunction[Any, Any]:
    """Return the undo of a step that creates a guest, such that a host whose agent stays down won't create it later.

    The step's command may wait in the broker, so one of the rollback is queued behind it, and makes the agent drop it.
    That one only powers the guest off, because another host may use its disks by then.

    row, build, more: the command that undoes the step, as for `commands.command`.
    """
    remove = command(row, build=build, host=host, **more)

    def undo(api: ApiContext, run: AnyRun) -> Outcome[Any]:
        def give_up(_run: AnyRun, target_host: str) -> Outcome[Any]:
            if (agent := api.agent_of(target_host)) is not None:
                ticket = msgspec.structs.replace(run.ticket(target_host), step=CLOSING)
                _cast(api, run, guest_power, Power(ticket, "shutdown", 0, if_there=True), agent.agent)
            return leave_guest(run, target_host)

        return while_agent_up(remove, host, give_up, wait_if_unserved=wait_if_unserved)(api, run)

    return undo


def retry_while_unreachable(act: StepFunction[Any, Any], host: HostGetter) -> StepFunction[Any, Any]:
    """Wrap a step function so that it is retried while the agent of `host(run)` is unreachable.

    The step raises HostUnreachable after AGENT_DOWN_S seconds. Another host may be tried then.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        try:
            return act(api, run)
        except HostUnreachable:
            target_host = host(run)
            if target_host is None or _get_downtime(run, target_host) >= AGENT_DOWN_S:
                raise
            return Parked((), RETRY_INTERVAL_S)

    return do


def send_once(api: ApiContext, run: AnyRun, row: Call[Any, Any], build: RequestBuilder, host: str | None) -> None:
    """Send a host's agent a command that removes a guest, without waiting for the result.

    If the command is lost, a periodic reconciler removes the guest.
    row: the RPC method.
    build: builds the request.
    """
    agent = api.agent_of(host) if host else None
    if host and agent is not None and agent.alive:
        _cast(api, run, row, build(api, run, msgspec.structs.replace(run.ticket(host), step=CLOSING)), agent.agent)


def _cast(api: ApiContext, run: AnyRun, row: Call[Any, Any], request: Any, agent: str) -> None:
    try:
        api.bus.cast(row, request, to=agent, ctx=run.ctx)
    except KilonovaError as error:
        LOG.warning("The guest of server %s stays on host %s for now: %s", run.subject, request.ticket.host, error.text)


def try_another_host(run: AnyRun, host: str) -> Outcome[Any]:
    """Fail the step with a retriable error, so that the next host is tried. For use as `on_agent_down`."""
    LOG.warning("The agent of host %s is down: server %s is tried on another host", host, run.subject)
    raise CommandFailed("agent_down", "The agent of the chosen host is down.", retriable=True)


def fail(_run: AnyRun, _host: str) -> Outcome[Any]:
    """Fail the step for good, because no other host can do its work. For use as `on_agent_down`."""
    raise CommandFailed("agent_down", "The compute service on the server's host is down.", retriable=False)


def leave_guest(run: AnyRun, host: str) -> Outcome[Any]:
    """Finish a workflow step although the agent is down, leaving the guest on its host until the agent returns.

    For use as the `on_agent_down` callback.
    """
    LOG.warning("The guest of server %s stays on host %s until the agent there returns", run.subject, host)
    return Done()


def restart_downtime(run: AnyRun, host: str) -> None:
    """Let the next step count the host's agent as down only from now on."""
    if f"down:{host}" in run.notes:
        run.note(f"down:{host}", None)


def _get_downtime(run: AnyRun, host: str) -> float:
    """Return the seconds since this workflow first found the host's agent down."""
    key, now = f"down:{host}", clock.utcnow().replace(tzinfo=UTC).timestamp()
    since = run.notes.get(key)
    if since is None:
        run.note(key, since := now)
    return float(now - since)


def _shorten_wait(outcome: Outcome[Any]) -> Outcome[Any]:
    """Cap the timeout of a waiting step, so that it periodically checks whether the host's agent is down."""
    if isinstance(outcome, Parked):
        return Parked(outcome.waits, min(outcome.seconds, CHECK_INTERVAL_S), outcome.write)
    return outcome
