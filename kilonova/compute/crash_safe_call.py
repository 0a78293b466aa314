"""Crash-safe calls from an API request to another service: a workflow is journaled before the call.

A request that reserves a volume must report whether Cinder accepted. If the process died between Cinder's response
and storing that response, the volume would stay reserved forever. So the request takes three steps:

    call = begin_call(api, ctx, found, "attach-volume", build)       # 1. claim the server, journal the workflow on hold
    with call.guard():                                               # 2. call the other service
        response = api.volumes.create_attachment(…)
    call.proceed(params)                                             # 3. store the response, release the workflow

If the service rejects the call, step 1 is rolled back. If the request dies or gets no response, the workflow runs
without the response. The guard on its first step (`workflows.steps.request_guard`) then fails, so that the undo
reverts any effect of the call. `hold` journals work that needs no claim on a server and that the workflow can also
do by itself; the request then calls `finish` instead of `proceed`.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.actions import ROWS, Action, check
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.concurrency import threads
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries import actions as records
from kilonova.db.queries import journal, servers
from kilonova.db.queries.new_workflow import NewWorkflow
from kilonova.sql.connection import Connection

LOG = logging.getLogger(__name__)

Write = Callable[[Connection], None]
P = TypeVar("P", bound=msgspec.Struct)

HOLD_S: Final = 20.0
_RENEW_S: Final = 5.0


class RequestHoldTimeout(Unavailable):
    """The request stalled for longer than HOLD_S, and a conductor has taken over its workflow."""

    code, message = "request_overdue", "The request was interrupted for too long; what it had begun is undone."


@dataclass(frozen=True, slots=True)
class JournaledCall:
    """A request's handle on a workflow that is on hold during a call to another service.

    row: the server action that was claimed, if any.
    """

    api: ApiContext
    ctx: Context
    database: str
    workflow: NewWorkflow
    row: Action | None = None

    def get_params(self, kind: type[P]) -> P:
        """Return the parameters with which the workflow was journaled."""
        assert isinstance(self.workflow.params, kind)
        return self.workflow.params

    @contextmanager
    def guard(self, refused: Write | None = None) -> Iterator[None]:
        """Return a context manager that wraps the call to the other service and handles its failure.

        If the service rejects the call (4xx), the claim is rolled back; on any other error the workflow is released.
        The error is re-raised in both cases. refused: SQL that rolls back the rows written with the workflow, run on a
        rejection.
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
        """Return a context manager that keeps renewing the workflow's hold in a background thread."""
        done = threading.Event()
        database, tables = self.api.database(self.database)

        def renew() -> None:
            while not done.wait(_RENEW_S):
                try:
                    with database.write() as connection:
                        journal.postpone(connection, tables, self.workflow.id, HOLD_S)
                except Exception as error:
                    LOG.warning("The hold on workflow %s could not be renewed: %s", self.workflow.id, error)

        threads.start("journaled-call", renew)
        try:
            yield
        finally:
            done.set()

    def proceed(
        self, params: msgspec.Struct, write: Write | None = None, *, remove: Callable[[], object] | None = None
    ) -> None:
        """Release the workflow to run with these parameters. write: extra SQL for the same transaction.

        Raises RequestHoldTimeout if a conductor is already running the workflow without the response. The workflow's
        undo may have run before the call, so `remove` is then called to revert the call. If that fails, a reconciler
        cleans up.
        """
        if not self._release(params, write, answered=True):
            if remove is not None:
                with suppress(KilonovaError):
                    remove()
            raise RequestHoldTimeout

    def finish(self, write: Write | None = None) -> None:
        """Delete the workflow, because the request completed the work. write: extra SQL for the transaction."""
        database, tables = self.api.database(self.database)
        with database.write() as connection:
            journal.discard(connection, tables, self.workflow.id)
            if write is not None:
                write(connection)

    def _release(
        self, params: msgspec.Struct | dict[str, Any], write: Write | None = None, *, answered: bool = False
    ) -> bool:
        database, tables = self.api.database(self.database)
        order = msgspec.structs.replace(self.workflow.order, answered=answered)
        changed = replace(self.workflow, params=params, order=order)
        with database.write() as connection:
            released = journal.release(connection, tables, changed.id, changed)
            if released and write is not None:
                write(connection)
        if released:
            wake(self.api, self.database, self.workflow.id, self.ctx)
        return released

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
            if refused is not None:
                refused(connection)


def begin_call(
    api: ApiContext, ctx: Context, found: FoundServer, name: str, params: Callable[[Connection], msgspec.Struct]
) -> JournaledCall:
    """Start a server action with its workflow on hold, so that the request can call another service first.

    params: builds the workflow's parameters in the transaction that claims the server.
    """
    server, cell = require_cell(found)
    row = ROWS[name]
    check(api, row, server, ctx)
    with api.cells.database(cell).write() as connection:
        workflow = accept_action(connection, api, ctx, cell, server, row, params(connection), held_s=HOLD_S)
    return JournaledCall(api, ctx, cell, workflow, row)


def hold(connection: Connection, api: ApiContext, ctx: Context, database: str, workflow: NewWorkflow) -> JournaledCall:
    """Journal a workflow on hold that completes the request's work if the request fails to."""
    journal.hold(connection, api.database(database)[1], workflow, HOLD_S)
    return JournaledCall(api, ctx, database, workflow)


def release_all(api: ApiContext) -> None:
    """Release all workflows that are on hold.

    Call this only when the sole API process starts, since no other process can hold a workflow then.
    """
    for name in api.databases():
        database, tables = api.database(name)
        with database.write() as connection:
            journal.end_holds(connection, tables)
