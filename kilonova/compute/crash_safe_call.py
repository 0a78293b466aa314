"""Makes an API request's call to another service crash-safe, by first storing a workflow that can undo it.

A request that reserves a volume must report whether Cinder accepted. If the process died between Cinder's response and
storing that response, the volume would stay reserved forever. So the request takes three steps:

    call = begin_call(api, ctx, found, "attach-volume", build)       # 1. claim the server, journal the workflow on hold
    with call.guard():                                               # 2. call the other service
        response = api.volumes.create_attachment(…)
    call.proceed(params)                                             # 3. store the response, release the workflow

If the service rejects the call, step 1 is rolled back. If the request dies or gets no response, the workflow runs
without the response. The guard on its first step (`workflows.steps.request_guard`) then fails, so that the undo reverts
any effect of the call. `hold` journals work that needs no claim on a server and that the workflow can also do by
itself; the request then calls `finish` instead of `proceed`.

An action without a task_state, such as a detach, does not keep a hard reboot from overtaking step 2. The service may
yet refuse, and a rollback sends no commands. So the guest starts with the devices that it had before the request
(`workflows.steps.guest_spec`), and the released workflow waits for that start before it changes them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any, Final, TypeVar

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers import second_guest
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.actions import ROWS, Action, check
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries import actions as records
from kilonova.db.queries import servers
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.connection import Connection
from kilonova.sql.transient_errors import log_failure

Write = Callable[[Connection], None]
P = TypeVar("P", bound=msgspec.Struct)

HOLD_S: Final = 20.0
_RENEW_S: Final = 5.0
GUEST_STARTS: Final = frozenset(("power", "rebuild", "rebuild_volume", "rescue", "unrescue", "restore"))
"""The workflows that start a guest, and wait only briefly for changes of its devices. All others wait to the end."""


class RequestHoldTimeout(Unavailable):
    """An API request stalled for longer than HOLD_S, so a conductor has started its workflow without it."""

    code, message = "request_overdue", "The request was interrupted for too long; what it had begun is undone."
    is_outage = True


@dataclass(frozen=True, slots=True)
class JournaledCall:
    """An API request's handle on its workflow, which is stored but paused while it calls another service.

    row: the definition of the server action that the request started, if any.
    """

    api: ApiContext
    ctx: Context
    database: str
    workflow: NewWorkflow
    row: Action | None = None

    def get_params(self, kind: type[P]) -> P:
        """Return the parameters that were stored with the workflow, decoded as the type `kind`."""
        assert isinstance(self.workflow.params, kind)
        return self.workflow.params

    @contextmanager
    def guard(self, refused: Write | None = None) -> Iterator[None]:
        """Return a context manager that wraps an API request's call to another service and handles its failure.

        If the service rejects the call (4xx), the server action is rolled back. On any other error, the paused workflow
        is allowed to run, and undoes the call. The error is re-raised in both cases.

        refused: a database callback, run on a rejection, that rolls back the rows written with the workflow.
        """
        try:
            with self.keep_hold():
                yield
        except KilonovaError as error:
            if error.status < 500:
                self._undo(refused)
            else:
                self._release(self.workflow.params)
            raise
        except Exception:
            self._release(self.workflow.params)
            raise

    @contextmanager
    def keep_hold(self) -> Iterator[None]:
        """Return a context manager that keeps the workflow paused during a long call, by renewing its timeout.

        The renewals run in a background thread.
        """
        database, tables = self.api.database(self.database)

        def renew() -> None:
            with database.write() as connection:
                journal.postpone(connection, tables, self.workflow.id, HOLD_S)

        renewals = PeriodicTasks([Task("renew-hold", _RENEW_S, renew)], log_failure)
        renewals.start()
        try:
            yield
        finally:
            renewals.stop(0)

    def proceed(
        self, params: msgspec.Struct, write: Write | None = None, *, remove: Callable[[], object] | None = None
    ) -> None:
        """Let the paused workflow run with these parameters, after the call to the other service has succeeded.

        write: a callback that runs extra SQL in the same transaction.
        remove: a callback that reverts the call to the other service.

        Raises RequestHoldTimeout if the pause has timed out and a conductor has already started the workflow. The
        workflow's undo may then have run too early, so `remove` is called. If `remove` fails, a reconciler cleans up.
        """
        if not self._release(params, write, answered=True):
            if remove is not None:
                with suppress(KilonovaError):
                    remove()
            raise RequestHoldTimeout

    def finish(self, write: Write | None = None) -> None:
        """Delete the paused workflow, because the API request has completed the work itself.

        write: extra SQL for the same transaction.
        """
        database, tables = self.api.database(self.database)
        with database.write() as connection:
            journal.discard(connection, tables, self.workflow.id)
            if write is not None:
                write(connection)

    def _release(
        self, params: msgspec.Struct | dict[str, Any], write: Write | None = None, *, answered: bool = False
    ) -> bool:
        database, tables = self.api.database(self.database)
        with database.write() as connection:
            starts = self._list_guest_starts(connection) if answered else ()
            order = msgspec.structs.replace(self.workflow.order, answered=answered, starts_during_call=starts)
            changed = replace(self.workflow, params=params, order=order)
            released = journal.release(connection, tables, changed.id, changed)
            if released and write is not None:
                write(connection)
        if released:
            wake(self.api, self.database, self.workflow.id, self.ctx)
        return released

    def _list_guest_starts(self, connection: Connection) -> tuple[str, ...]:
        """Return the workflows that may start the guest without knowing the response. Later ones will know it."""
        if self.row is None or self.row.task_state is not None:
            return ()
        servers.lock(connection, self.workflow.subject)
        live = journal.list_live(connection, self.api.database(self.database)[1], self.workflow.subject)
        return tuple(other.id for other in live if other.name in GUEST_STARTS)

    def _undo(self, refused: Write | None) -> None:
        database, tables = self.api.database(self.database)
        with database.write() as connection:
            if not journal.discard(connection, tables, self.workflow.id):
                return  # a conductor is running the workflow and will roll back
            if self.row is not None:
                records.discard(connection, self.workflow.subject, self.row.action, self.ctx.request_id)
                if self.row.task_state is not None:
                    servers.update(
                        connection, self.workflow.subject, {"task_state": None}, tasks=(self.row.task_state,)
                    )
                else:  # a workflow that has ended meanwhile may have left an event for this one
                    servers.lock(connection, self.workflow.subject)
                    if not journal.list_live(connection, tables, self.workflow.subject):
                        journal.Journal(database, tables, me="").delete_events(connection, self.workflow.subject)
            if refused is not None:
                refused(connection)


def begin_call(
    api: ApiContext, ctx: Context, found: FoundServer, name: str, params: Callable[[Connection], msgspec.Struct]
) -> JournaledCall:
    """Start the server action `name` with its workflow paused, so the request can call another service first.

    params: builds the workflow's parameters in the transaction that claims the server.
    """
    server, cell = require_cell(found)
    row = ROWS[name]
    check(api, row, server, ctx)
    second_guest.check(api, ctx, row, server, cell)
    with api.cells.database(cell).write() as connection:
        workflow = accept_action(connection, api, ctx, cell, server, row, params(connection), held_s=HOLD_S)
    return JournaledCall(api, ctx, cell, workflow, row)


def hold(connection: Connection, api: ApiContext, ctx: Context, database: str, workflow: NewWorkflow) -> JournaledCall:
    """Store a paused workflow that a conductor runs only if this API request fails to finish the work itself."""
    journal.hold(connection, api.database(database)[1], workflow, HOLD_S)
    return JournaledCall(api, ctx, database, workflow)


def release_all(api: ApiContext) -> None:
    """Resume all workflows that API requests had paused while they called another OpenStack service.

    Call this only when the sole API process starts, since no request can be in progress then.
    """
    for name in api.databases():
        database, tables = api.database(name)
        with database.write() as connection:
            journal.end_holds(connection, tables)
