"""Journals a call to another service before the request makes it.

A request that reserves a volume has to answer whether the volume service agrees. If the process died between that
service's yes and our record of it, the volume would stay reserved for ever. So the request takes three steps:

    call = begin_call(api, ctx, found, "attach-volume", params)      # 1. claim the server, journal the workflow on hold
    with call.made():                                                # 2. call the other service
        answer = api.volumes.create_attachment(…)
    call.go_on(params)                                               # 3. store the answer and let the workflow run

When the service refuses, step 1 is taken back. When the request dies, or gets no answer, the workflow runs after HOLD_S
without an answer: its first step is wrapped in `workflows.steps.request_guard.if_answered`, which fails then, so that the undo
gives back what the other service may have done. `hold` journals work that needs no claim on a server, and that the
workflow can do as well as the request: `finish` then takes the place of `go_on`.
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
from kilonova.compute.servers.actions import ROWS, Action, check
from kilonova.compute.servers.begin import accept
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.compute.waking import wake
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


class RequestOverdue(Unavailable):
    """The process of the request was stopped for longer than HOLD_S, and a conductor has taken over the workflow."""

    code, message = "request_overdue", "The request was interrupted for too long; what it had begun is undone."


@dataclass(frozen=True, slots=True)
class JournaledCall:
    """A workflow on hold, and the request that holds it. row: the action that was claimed, if any."""

    api: ApiContext
    ctx: Context
    database: str
    workflow: NewWorkflow
    row: Action | None = None

    def params(self, kind: type[P]) -> P:
        """Return the parameters with which the workflow was journaled."""
        assert isinstance(self.workflow.params, kind)
        return self.workflow.params

    @contextmanager
    def made(self, refused: Write | None = None) -> Iterator[None]:
        """A context manager for the call. It passes errors on, after it has undone the claim or released the workflow.

        refused: SQL that undoes what was written with the workflow, for the case that the other service refuses.
        """
        try:
            with self.renewed():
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
    def renewed(self) -> Iterator[None]:
        """Renew the hold for as long as the call takes."""
        answered = threading.Event()
        database, tables = self.api.database(self.database)

        def renew() -> None:
            while not answered.wait(_RENEW_S):
                try:
                    with database.write() as connection:
                        journal.put_off(connection, tables, self.workflow.id, HOLD_S)
                except Exception as error:
                    LOG.warning("The hold on workflow %s could not be renewed: %s", self.workflow.id, error)

        threads.start("journaled-call", renew)
        try:
            yield
        finally:
            answered.set()

    def go_on(
        self, params: msgspec.Struct, write: Write | None = None, *, remove: Callable[[], object] | None = None
    ) -> None:
        """Let the workflow run with these parameters; `write` is SQL for the same transaction.

        Raises RequestOverdue when a conductor runs the workflow already, without the answer. Its undo may have come
        before the call, so `remove` then takes back what the call has done. If that fails, a reconciler finds it.
        """
        if not self._release(params, write, answered=True):
            if remove is not None:
                with suppress(KilonovaError):
                    remove()
            raise RequestOverdue

    def finish(self, write: Write | None = None) -> None:
        """Delete the workflow, because the request has done all its work. write: more SQL for this transaction."""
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
                return  # a conductor runs it, and undoes everything
            if self.row is not None:
                records.forget(connection, self.workflow.subject, self.row.action, self.ctx.request_id)
                if self.row.task_state is not None:
                    servers.change(
                        connection, self.workflow.subject, {"task_state": None}, tasks=(self.row.task_state,)
                    )
            if refused is not None:
                refused(connection)


def begin_call(
    api: ApiContext, ctx: Context, found: FoundServer, name: str, params: Callable[[Connection], msgspec.Struct]
) -> JournaledCall:
    """Like `compute.servers.begin.begin`, for an action whose request has to call another service first.

    params: makes the workflow's parameters in the transaction that claims the server.
    """
    server, cell = in_cell(found)
    row = ROWS[name]
    check(api, row, server, ctx)
    with api.cells.database(cell).write() as connection:
        new = accept(connection, api, ctx, cell, server, row, params(connection), held_s=HOLD_S)
    return JournaledCall(api, ctx, cell, new, row)


def hold(connection: Connection, api: ApiContext, ctx: Context, database: str, new: NewWorkflow) -> JournaledCall:
    """Journal work that the request is about to do. The workflow `new` does it if the request cannot."""
    journal.hold(connection, api.database(database)[1], new, HOLD_S)
    return JournaledCall(api, ctx, database, new)


def release_all(api: ApiContext) -> None:
    """Release all workflows on hold.

    For the start of the only process that serves requests: nobody else can hold one.
    """
    for name in api.databases():
        database, tables = api.database(name)
        with database.write() as connection:
            journal.end_holds(connection, tables)
