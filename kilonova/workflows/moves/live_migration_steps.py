"""The steps of a live migration that send commands to the source and destination hypervisors.

Only the hypervisors know where the guest is. So a failed or cancelled migration is not simply rolled back: the undo of
`migrate` aborts it and waits for the source's report. If the guest has moved anyway, the destination is written into
the server's row, and the other undo functions finish the move. While no agent that knows the result is
reachable, the workflow waits, because the hypervisors may complete the migration by themselves.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any, Final

import msgspec

from kilonova.bus import live_migration as live
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.live_migration import Plan, Progress, Steering
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core import states
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries import servers
from kilonova.db.queries.hosts import HostAgent
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import CANCEL, CommandFailed, Done, Outcome, Parked, StepFunction
from kilonova.workflows.engine.step_runner import Cancelled
from kilonova.workflows.moves import finish_on_destination, live_migration_connections
from kilonova.workflows.moves.state import (
    MoveRun,
    MoveState,
    get_destination_host,
    get_selection,
    get_source_host,
    update_migration,
)
from kilonova.workflows.steps import agent_commands, late_heartbeats

# Keys of notes. Notes are used because undo functions also set them, and cannot change the workflow's state.
_MOVED_NOTE: Final = "left"  # the source's last Progress
_POWER_STATE_NOTE: Final = "landed"  # the guest's power state on the destination
_SOURCE_UNREACHABLE_NOTE: Final = "source_silent"  # the source has not reported how the migration ended
_WAITED_NOTE: Final = "waited"  # `run.step`, `run.epoch` and `run.elapsed` when the step last waited for agents
_ONE_HOST_DOWN_NOTE: Final = "one_host_down"  # `run.epoch` and `run.elapsed` when exactly one host was found down

CONTROL_EVENTS: Final[tuple[Steering, ...]] = ("abort", "force_complete")
"""Control events from the API, in order of precedence. Like `live.POST_COPY`, each is stored as a note."""

_UNKNOWN_RESULT_CODES: Final = ("agent_down", "no_agent", "internal")
_LIVE_POWER_STATES: Final = (states.RUNNING, states.POWER_PAUSED)
_CONTROL_INTERVAL_S: Final = 2.0


class GuestLost(KilonovaError):
    """Neither host runs the guest, usually because the network failed during post-copy, when its memory was split."""

    code = "guest_lost"
    message = "The guest was lost during its live migration. Start it again with a hard reboot."


def has_moved(run: MoveRun) -> bool:
    """Return whether the guest has moved to the destination."""
    return _MOVED_NOTE in run.notes


def get_final_state(run: MoveRun) -> dict[str, Any]:
    """Return the server's column values at the end of the migration: ERROR unless a host is known to run the guest."""
    if not has_moved(run):
        return {"vm_state": states.ERROR} if _SOURCE_UNREACHABLE_NOTE in run.notes else {}
    power = run.notes.get(_POWER_STATE_NOTE, states.NOSTATE)
    return {"power_state": power} | ({} if power in _LIVE_POWER_STATES else {"vm_state": states.ERROR})


class _RunProxy:
    """A wrapper of a running workflow for agent commands.

    step: the step whose command id they use; by default, the current one.
    waited: the seconds of the current step that do not count towards their timeout.
    """

    def __init__(self, run: MoveRun, step: str | None = None, waited: float = 0.0) -> None:
        self._run, self._step, self.elapsed = run, step, run.elapsed - waited

    def __getattr__(self, name: str) -> Any:
        return getattr(self._run, name)

    def ticket(self, host: str) -> CommandId:
        ticket = self._run.ticket(host)
        return msgspec.structs.replace(ticket, step=self._step or ticket.step)


def _wait_for_agents(
    act: StepFunction[Any, Any], *hosts: agent_commands.HostGetter, is_located: bool = False
) -> StepFunction[Any, Any]:
    """Wrap a command step so that it does not give up while the agents of all these hosts are unreachable.

    Either host may have the only guest, also one that is forced down. So only a delete or an evacuation ends the wait.
    is_located: the guest's place is known, so it also ends if a host is forced down, or by any cancellation.
    """

    def do(api: ApiContext, run: Any) -> Outcome[MoveState]:
        names = [host(run) or "" for host in hosts]
        agents = map(api.agent_of, names)
        silent = all(agent is not None and not (agent.alive or (is_located and agent.forced_down)) for agent in agents)
        if silent and (run.event(CANCEL, run.id) is None or not (is_located or _is_given_up(api, run))):
            for name in names:
                agent_commands.restart_downtime(run, name)
            run.note(_WAITED_NOTE, [run.step, run.epoch, run.elapsed])
        *place, waited = run.notes.get(_WAITED_NOTE, (0.0,))
        return act(api, _RunProxy(run, waited=waited if place == [run.step, run.epoch] else 0.0))

    return do


def _is_given_up(api: ApiContext, run: MoveRun) -> bool:
    """Return whether a later action does without the guest."""
    server = servers.get(api.cells.database(run.database), run.subject)
    return server is None or server.task_state in ("deleting", "rebuilding")


# -- before the guest is sent ----------------------------------------------------------------------------------------


def _build_describe_request(_api: ApiContext, _run: MoveRun, ticket: CommandId) -> live.Describe:
    return live.Describe(ticket)


def _store_description(_api: ApiContext, _run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    return Done(MoveState(description=result))


def _build_prepare_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> live.PreLiveMigration:
    guest = finish_on_destination.build_destination_guest(api, run)
    claimed = (get_selection(run).limits, finish_on_destination.get_device_providers(run, guest))
    return live.PreLiveMigration(ticket, run.params.migration, guest, *claimed, run.state.description)


def _store_preparation(_api: ApiContext, _run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    return Done(MoveState(offer=result["offer"], numa_topology=result["numa_topology"] or None))


def _build_check_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> live.Check:
    return live.Check(ticket, run.params.migration, run.state.offer, run.params.block)


def _store_plan(_api: ApiContext, run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    return Done(MoveState(plan=msgspec.convert(result, Plan)), update_migration(run, status="preparing"))


describe: Final = agent_commands.build_command_step(
    live.guest_describe, _build_describe_request, get_source_host, agent_commands.fail, done=_store_description
)
offer: Final = agent_commands.build_command_step(
    live.guest_offer,
    _build_prepare_request,
    get_destination_host,
    agent_commands.try_another_host,
    done=_store_preparation,
)
check: Final = agent_commands.build_command_step(
    live.guest_check, _build_check_request, get_source_host, agent_commands.fail, done=_store_plan
)


# -- while it is sent ------------------------------------------------------------------------------------------------


def migrate(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Have the source migrate the guest, and forward abort and force-complete requests to it.

    Raises CommandFailed if the migration fails, and Cancelled after an abort.
    """
    try:
        return _monitor(api, run)
    except CommandFailed as error:
        if error.error_code == live.ABORTED and "abort" in run.notes:
            raise Cancelled from error
        raise


def find_guest(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Abort the migration, and find out which host has the guest, asking the source first, then the destination."""
    source, destination = (api.agent_of(host(run) or "") for host in (get_source_host, get_destination_host))
    if (
        run.notes.get(_SOURCE_UNREACHABLE_NOTE) == "agent_down"
        and source
        and source.alive
        and not (destination and destination.alive)
    ):
        run.note(_SOURCE_UNREACHABLE_NOTE, None)
    if _SOURCE_UNREACHABLE_NOTE not in run.notes:
        try:
            return _monitor(api, run)
        except CommandFailed as error:
            if error.error_code not in _UNKNOWN_RESULT_CODES:
                return None
            run.note(_SOURCE_UNREACHABLE_NOTE, error.error_code)
    if has_moved(run) or live.POST_COPY in run.notes:
        return _switch_to_destination(api, run, {"phase": "left"})
    return _wait_for_agents(_clear_destination, get_destination_host)(api, run)


def _monitor(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    if has_moved(run):
        return _switch_to_destination(api, run, run.notes[_MOVED_NOTE])
    events = [(name, run.params.migration) for name in (*CONTROL_EVENTS, live.POST_COPY)]
    for name, key in events:
        if run.event(name, key) is not None and name not in run.notes:
            run.note(name, True)
    if live.POST_COPY in run.notes:
        finish_on_destination.try_once(api, run, live_migration_connections.activate)
    send = _wait_for_agents(_send, get_source_host, get_destination_host)
    outcome = send(api, _RunProxy(run, "migrate"))  # one command for do and undo, so there is one result
    if not isinstance(outcome, Parked):
        return outcome
    control, agent = _get_control_request(api, run), api.agent_of(get_source_host(run) or "")
    if control is not None and agent is not None:
        with suppress(Unavailable):
            order = live.ControlLiveMigration(get_source_host(run) or "", run.params.migration, control)
            api.bus.cast(live.steer_migration, order, to=agent.agent, ctx=run.ctx)
    soon = control is not None or _ONE_HOST_DOWN_NOTE in run.notes
    return Parked((*outcome.waits, *events), _CONTROL_INTERVAL_S if soon else outcome.seconds)


def _get_control_request(api: ApiContext, run: MoveRun) -> Steering | None:
    """Return the control request (abort or force_complete) to send to the source, or None."""
    if run.undoing or _check_for_failed_host(api, run):
        return "abort"
    return next((control for control in CONTROL_EVENTS if control in run.notes), None)


def _check_for_failed_host(api: ApiContext, run: MoveRun) -> bool:
    """Return whether exactly one of the two hosts has failed, and note since when it has been down.

    If both are down, or one only briefly, the cause may be an outage of the control plane (see `late_heartbeats`).
    """
    agents = [_find_agent(api, host or "") for host in (get_source_host(run), get_destination_host(run))]
    down = [agent for agent in agents if agent is None or not agent.up]
    if len(down) != 1:
        if _ONE_HOST_DOWN_NOTE in run.notes:
            run.note(_ONE_HOST_DOWN_NOTE, None)
        return False
    if down[0] is None or down[0].alive:  # deleted or forced down
        return True
    epoch, since = run.notes.get(_ONE_HOST_DOWN_NOTE, (0, 0.0))
    if epoch != run.epoch:  # the time without a conductor does not count
        run.note(_ONE_HOST_DOWN_NOTE, [run.epoch, since := run.elapsed])
    return bool(run.elapsed - since >= late_heartbeats.GRACE_S)


def _find_agent(api: ApiContext, host: str) -> HostAgent | None:
    """Return a host's agent. The cache may still show a host as forced down that an operator has just set up."""
    agent: HostAgent | None = api.agent_of(host)
    return hosts.get_agent_uncached(api, host) if agent is not None and agent.forced_down else agent


def _build_migrate_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> live.Migrate:
    assert run.state.plan is not None
    return live.Migrate(ticket, run.state.plan, _get_control_request(api, run))


def _switch_to_destination(api: ApiContext, run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    """Switch the ports and the server's row to the destination, even if a later action has overridden the move."""
    if not has_moved(run):
        run.note(_MOVED_NOTE, result)
    finish_on_destination.try_once(api, run, live_migration_connections.activate)

    def write(connection: Connection) -> None:
        servers.lock(connection, run.subject)
        finish_on_destination.write_destination(connection, run)
        update_migration(run, status="post-migrating", **result.get("amounts", {}))(connection)

    return Done(write=write)


# No timeout here: the agent enforces the migration's, and time in its queue is unlimited.
_send: Final = agent_commands.build_command_step(
    live.guest_migrate,
    _build_migrate_request,
    get_source_host,
    agent_commands.fail,
    done=_switch_to_destination,
    seconds=float("inf"),
)


# -- afterwards ------------------------------------------------------------------------------------------------------


def _build_post_migration_request(
    _api: ApiContext, run: MoveRun, ticket: CommandId
) -> live.PostLiveMigrationAtDestination:
    return live.PostLiveMigrationAtDestination(
        ticket, run.params.migration, msgspec.convert(run.notes[_MOVED_NOTE], Progress).handover
    )


def _store_power_state(_api: ApiContext, run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    run.note(_POWER_STATE_NOTE, result["power_state"])
    if result["power_state"] not in _LIVE_POWER_STATES:
        raise GuestLost
    return Done()


def _build_cleanup_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> live.CleanupLiveMigration:
    disks = (
        run.state.source_disks
        if ticket.host == get_source_host(run)
        else finish_on_destination.get_destination_disks(run)
    )
    return live.CleanupLiveMigration(ticket, run.params.migration, disks)


def _on_cleanup_done(api: ApiContext, run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    return Done() if result["withdrawn"] else _switch_to_destination(api, run, {"phase": "left"})


_clear: Final = partial(agent_commands.build_command_step, live.guest_withdraw, _build_cleanup_request)
_clear_destination: Final = _clear(get_destination_host, agent_commands.leave_guest, done=_on_cleanup_done)
clear_source: Final = _clear(get_source_host, agent_commands.leave_guest)
land: Final = _wait_for_agents(
    agent_commands.build_command_step(
        live.guest_land,
        _build_post_migration_request,
        get_destination_host,
        agent_commands.fail,
        done=_store_power_state,
    ),
    get_destination_host,
    is_located=True,
)


def clear_other_host(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Clean up the destination, or, if the guest has moved, finish the migration there and clean up the source."""
    if not has_moved(run):
        return _clear_destination(api, run)
    if _POWER_STATE_NOTE not in run.notes:
        with suppress(CommandFailed, GuestLost):
            if isinstance(outcome := land(api, _RunProxy(run, "land.late")), Parked):
                return outcome
    return clear_source(api, run)
