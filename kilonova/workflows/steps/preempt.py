"""Preemption: step functions with which a workflow waits for the workflows that it overrides.

The API cancelled those workflows when it accepted the overriding action. Another conductor may be running them, so they
are woken over the bus.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from typing import Any

from kilonova.bus.calls import Event, Events, WakeWorkflow, deliver_events, wake_workflow
from kilonova.core.errors import Unavailable
from kilonova.db.queries import servers
from kilonova.db.queries.workflows import journal as sql
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    CANCEL,
    ENDED,
    MOVED_TO,
    AnyRun,
    Done,
    Outcome,
    Parked,
    StepFailed,
    StepFunction,
    Write,
)

LOG = logging.getLogger(__name__)

POLL_S = 10.0
DEVICE_WAIT_S = 10.0
"""Seconds to wait for device changes. A stuck detach must not block the hard reboot that is meant to fix it."""
_DEVICE_WORKFLOWS = ("attach_volume", "detach_volume", "attach_interface", "detach_interface", "attach_share")


class PreemptionTimeout(StepFailed):
    """A workflow that had to end before this workflow could continue did not end in time."""

    code, message = "in_the_way", "The operation {name} is still running."


def wait_for_cancelled(
    *, all_before: bool = False, seconds: float = 900.0, starts: Callable[[AnyRun], bool] = lambda run: False
) -> StepFunction[Any, Any]:
    """Return a step function that waits for the end of the workflows that this workflow has cancelled.

    seconds: the timeout, after which the step raises PreemptionTimeout.
    all_before: wait for all older workflows of the server if this workflow was started by release 0.1.0, which did not
        list the cancelled ones.
    starts: a function that returns whether this workflow starts the guest from a new spec. If so, the step also waits
        up to DEVICE_WAIT_S seconds for device attaches and detaches, so that the spec is accurate.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        unfinished = _list_overridden(api, run, all_before)
        if not unfinished:
            _follow_server(api, run)
            changing = _list_device_workflows(api, run) if starts(run) and run.elapsed < DEVICE_WAIT_S else []
            return Parked(tuple((ENDED, other.id) for other in changing), DEVICE_WAIT_S) if changing else Done()
        if run.elapsed > seconds:
            raise PreemptionTimeout(name=unfinished[0].name)
        _wake(api, run, unfinished)
        return Parked(tuple((ENDED, other.id) for other in unfinished), min(POLL_S, seconds))

    return do


def skip_if_none_cancelled(_api: Any, run: AnyRun) -> Done[Any] | None:
    """Finish a step of `wait_for_cancelled` at once if this workflow has cancelled no other one."""
    return Done() if run.order.overrides == () else None


def wait_for_all_others(api: Any, run: AnyRun) -> Outcome[Any]:
    """Wait until all other workflows of the server have ended, including those that this workflow has cancelled.

    Meant as a step of actions that set a task_state, which prevents new workflows from starting. The wait also ends if
    a later workflow cancels this one.
    """
    others = [other.id for other in _list_unfinished(api, run) if other.id != run.id]
    if not others:
        return Done()
    cancelled = wait_for_cancelled()(api, run)
    return cancelled if isinstance(cancelled, Parked) else wait_for_workflows(lambda _run: others)(api, run)


def wait_for_workflows(chosen: Callable[[AnyRun], Collection[str]], seconds: float = 900.0) -> StepFunction[Any, Any]:
    """Return a step function that waits for certain workflows of the same server, without cancelling them.

    chosen: returns their ids. The step raises PreemptionTimeout after `seconds`.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        ids = set(chosen(run))
        unfinished = [other for other in _list_unfinished(api, run) if other.id in ids] if ids else []
        if unfinished and run.elapsed > seconds:
            raise PreemptionTimeout(name=unfinished[0].name)
        return Parked(tuple((ENDED, other.id) for other in unfinished), min(POLL_S, seconds)) if unfinished else Done()

    return do


def is_overridden(api: Any, run: AnyRun, connection: Connection) -> bool:
    """Return whether a later action has overridden this workflow, which then must not write the server's state.

    Call it in the writing transaction: it locks the server's row, which blocks later actions until the commit.
    """
    servers.lock(connection, run.subject)
    return sql.is_cancelled(connection, api.database(run.database)[1], run.subject, run.id)


def change_unless_overridden(api: Any, run: AnyRun, values: Mapping[str, Any], more: Write | None = None) -> Write:
    """Return a callback that updates the server with `values` in the workflow's next transaction.

    The callback does nothing if a later action on the server has cancelled this workflow. more: runs after the update.
    """

    def write(connection: Connection) -> None:
        if not is_overridden(api, run, connection):
            servers.update(connection, run.subject, dict(values))
            if more is not None:
                more(connection)

    return write


def _follow_server(api: Any, run: AnyRun) -> None:
    """Redirect this workflow's commands to the server's new host if a cancelled live migration completed anyway."""
    if run.order.overrides and run.order.host:
        host = servers.get_hosts(api.database(run.database)[0], [run.subject]).get(run.subject)
        if host and host != run.order.host:
            run.note(MOVED_TO, host)


def _list_overridden(api: Any, run: AnyRun, all_before: bool) -> list[sql.WorkflowSummary]:
    live = [] if run.order.overrides == () else _list_unfinished(api, run)
    if run.order.overrides is not None or not all_before:
        return [other for other in live if other.id in (run.order.overrides or ())]
    return live[: next((index for index, other in enumerate(live) if other.id == run.id), len(live))]


def _list_device_workflows(api: Any, run: AnyRun) -> list[sql.WorkflowSummary]:
    """Return the workflows that attach or detach devices. No new ones begin, because the server has a task_state."""
    return [other for other in _list_unfinished(api, run) if other.name in _DEVICE_WORKFLOWS]


def _list_unfinished(api: Any, run: AnyRun) -> list[sql.WorkflowSummary]:
    """Return the unfinished workflows of the server, this one included."""
    database, tables = api.database(run.database)
    with database.read() as connection:
        return sql.list_live(connection, tables, run.subject)


def _wake(api: Any, run: AnyRun, others: list[sql.WorkflowSummary]) -> None:
    cancelled = {event.key for event in run.events if event.name == CANCEL}
    try:
        for other in others:
            if other.id in cancelled:
                api.bus.cast(wake_workflow, WakeWorkflow(run.database, other.id), ctx=run.ctx)
            else:
                event = Event(run.database, run.subject, CANCEL, other.id)
                api.bus.cast(deliver_events, Events((event,)), ctx=run.ctx)
    except Unavailable as error:
        LOG.info("%s %s could not wake the workflows that it overrides; will retry: %s", run.name, run.id, error.text)
