"""How a workflow waits for those that it overrides.

`compute.servers.begin` has cancelled them when it accepted the action. Another conductor may run them, so they are
woken over the bus.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from typing import Any

from kilonova.bus.calls import Event, Events, Wake, deliver_events, wake_workflow
from kilonova.core.errors import Unavailable
from kilonova.db.queries import journal as sql
from kilonova.db.queries import servers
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
DEVICES_S = 10.0
"""A guest that does not let go of a device must not hold up the hard reboot that is to help against that."""
_DEVICES = ("attach_volume", "detach_volume", "attach_interface", "detach_interface", "attach_share")


class InTheWay(StepFailed):
    """An operation that this one overrides did not end in time."""

    code, message = "in_the_way", "The operation {name} is still running."


def others_end(
    *, all_before: bool = False, seconds: float = 900.0, starts: Callable[[AnyRun], bool] = lambda run: False
) -> StepFunction[Any, Any]:
    """Return a step function that waits for the workflows that this one has cancelled. InTheWay after `seconds`.

    all_before: for journals of release 0.1.0, which do not name the overridden workflows: wait for all older ones.
    starts: whether the guest is started from a new spec. Then disks, interfaces and shares that are being attached or
    detached are waited for, at most DEVICES_S seconds, so that the spec and the guest's devices agree.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        left = _left(api, run, all_before)
        if not left:
            _follow_server(api, run)
            changing = _changing_devices(api, run) if starts(run) and run.elapsed < DEVICES_S else []
            return Parked(tuple((ENDED, one.id) for one in changing), DEVICES_S) if changing else Done()
        if run.elapsed > seconds:
            raise InTheWay(name=left[0].name)
        _wake(api, run, left)
        return Parked(tuple((ENDED, one.id) for one in left), min(POLL_S, seconds))

    return do


def earlier_ones_end(api: Any, run: AnyRun) -> Outcome[Any]:
    """A step function that waits for the workflows that this one has cancelled, and for all others of the server.

    For actions with a task_state, which keeps new workflows away. One that cancels this workflow also wakes it.
    """
    others = [one.id for one in _live(api, run) if one.id != run.id]
    if not others:
        return Done()
    cancelled = others_end()(api, run)
    return cancelled if isinstance(cancelled, Parked) else these_end(lambda _run: others)(api, run)


def these_end(chosen: Callable[[AnyRun], Collection[str]], seconds: float = 900.0) -> StepFunction[Any, Any]:
    """A step function that waits for workflows of the same server that go on undisturbed. InTheWay after `seconds`.

    chosen: returns their ids.
    """

    def do(api: Any, run: AnyRun) -> Outcome[Any]:
        ids = set(chosen(run))
        left = [one for one in _live(api, run) if one.id in ids] if ids else []
        if left and run.elapsed > seconds:
            raise InTheWay(name=left[0].name)
        return Parked(tuple((ENDED, one.id) for one in left), min(POLL_S, seconds)) if left else Done()

    return do


def overridden(api: Any, run: AnyRun, connection: Connection) -> bool:
    """Whether a later action has taken the server from this workflow, which then must not write the server's state.

    Asked in the transaction that writes: the lock keeps later actions out until it ends.
    """
    servers.lock(connection, run.subject)
    return sql.cancelled(connection, api.database(run.database)[1], run.subject, run.id)


def change_unless_overridden(api: Any, run: AnyRun, values: Mapping[str, Any], more: Write | None = None) -> Write:
    """SQL that changes the server, and `more`, unless a later action has taken the server from this workflow."""

    def write(connection: Connection) -> None:
        if not overridden(api, run, connection):
            servers.change(connection, run.subject, dict(values))
            if more is not None:
                more(connection)

    return write


def _follow_server(api: Any, run: AnyRun) -> None:
    """A live migration may complete although it was cancelled. The commands of this workflow go to the new host."""
    if run.order.overrides and run.order.host:
        host = servers.hosts_of(api.database(run.database)[0], [run.subject]).get(run.subject)
        if host and host != run.order.host:
            run.note(MOVED_TO, host)


def _left(api: Any, run: AnyRun, all_before: bool) -> list[sql.Live]:
    live = _live(api, run)
    if run.order.overrides is not None or not all_before:
        return [one for one in live if one.id in (run.order.overrides or ())]
    return live[: next((index for index, one in enumerate(live) if one.id == run.id), len(live))]


def _changing_devices(api: Any, run: AnyRun) -> list[sql.Live]:
    """Return the workflows that attach or detach devices. No new ones begin, because the server has a task_state."""
    return [one for one in _live(api, run) if one.name in _DEVICES]


def _live(api: Any, run: AnyRun) -> list[sql.Live]:
    """Return the unfinished workflows of the server, this one included."""
    database, tables = api.database(run.database)
    with database.read() as connection:
        return sql.live_of(connection, tables, run.subject)


def _wake(api: Any, run: AnyRun, others: list[sql.Live]) -> None:
    cancelled = {event.key for event in run.events if event.name == CANCEL}
    try:
        for one in others:
            if one.id in cancelled:
                api.bus.cast(wake_workflow, Wake(run.database, one.id), ctx=run.ctx)
            else:
                event = Event(run.database, run.subject, CANCEL, one.id)
                api.bus.cast(deliver_events, Events((event,)), ctx=run.ctx)
    except Unavailable as error:
        LOG.info("%s %s tells the workflows that it overrides again later: %s", run.name, run.id, error.text)
