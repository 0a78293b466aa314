"""`begin` starts an action that a user has ordered. No other code starts a workflow for a server.

One transaction claims the server, cancels the workflows that the action overrides, records the instance action and
journals the workflow. The last accepted action wins: a cancelled workflow leaves task_state alone, the new one waits
for its end (`workflows.steps.preempt`), and agents refuse its commands (`bus.guest_commands.Ticket`). A cancelled move that
cannot go back still records where the guest is, so the new workflow must read the server again after that wait.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.actions import ROWS, Action
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.compute.waking import wake
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.db.queries import actions as records
from kilonova.db.queries import journal, servers
from kilonova.db.queries.journal import JournalTables
from kilonova.db.queries.new_workflow import NO_PARAMS, NewWorkflow, Order
from kilonova.sql.connection import Connection


def begin(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    name: str,
    params: msgspec.Struct | Callable[[Connection], msgspec.Struct] = NO_PARAMS,
    *,
    before_wake: Callable[[], None] | None = None,
) -> None:
    """Check the action `name`, claim the server for it, and have its workflow run with these parameters.

    Raises the errors of `actions.check`; WrongState also when another request was faster. params: may be a function
    that makes them in the transaction that claims the server. before_wake: called after the commit and before a
    conductor learns of the workflow.
    """
    server, cell = in_cell(found)
    actions.check(api, ROWS[name], server, ctx)
    with api.cells.database(cell).write() as connection:
        made = params(connection) if callable(params) else params
        new = accept(connection, api, ctx, cell, server, ROWS[name], made)
    if before_wake is not None:
        before_wake()
    wake(api, cell, new.id, ctx)


def accept(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    cell: str,
    server: Server,
    row: Action,
    params: msgspec.Struct,
    *,
    held_s: float | None = None,
) -> NewWorkflow:
    """The transaction of `begin`, for `compute.journaled_call`. WrongState when the server has changed meanwhile.

    held_s: the workflow is on hold for so many seconds, until the request lets it go.
    """
    if not actions.claim(connection, row, server):
        raise _changed(row, servers.read(connection, server.uuid), server)
    if row.task_state is not None:
        connection.announce(server.uuid)  # this task replaces the one before, if there was one
    _, tables = api.database(cell)
    overrides = tuple(override(connection, tables, server.uuid, actions.overridden_by(row)))
    if row.action:
        records.start(connection, server.uuid, row.action, ctx)
    token = api.passwords.seal_token(ctx.auth_token) if row.as_user else None
    order = Order(row.name, row.action, row.event, server.host, overrides, answered=held_s is None, sealed_token=token)
    new = NewWorkflow(ids.new_uuid(), row.workflow, server.uuid, params, ctx.to_message(), order)
    if held_s is None:
        journal.insert(connection, tables, new)
    else:
        journal.hold(connection, tables, new, held_s)
    return new


def follow(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    cell: str,
    server: Server,
    before: Order,
    name: str,
    params: msgspec.Struct,
) -> None:
    """Start the action `name` after a workflow that ends in this transaction, within the same instance action."""
    row = ROWS[name]
    servers.change(connection, server.uuid, {"task_state": row.task_state})
    order = Order(row.name, row.action and before.action, row.event, server.host, ())
    new = NewWorkflow(ids.new_uuid(), row.workflow, server.uuid, params, ctx.to_message(), order)
    journal.insert(connection, api.database(cell)[1], new)
    connection.after_commit.append(lambda: wake(api, cell, new.id, ctx))


def override(connection: Connection, tables: JournalTables, server: str, names: Collection[str] | None) -> list[str]:
    """Cancel the server's workflows with these names, or all of them for None.

    Returns their ids, and those of workflows that failed lately: agents may still have commands of these.
    """
    found = [one for one in journal.unfinished(connection, tables, server) if names is None or one.name in names]
    for one in found:
        if one.state not in journal.ENDED:
            journal.cancel(connection, tables, server, one.id)
    return [one.id for one in found]


def _changed(row: Action, now: Server | None, before: Server) -> actions.WrongState:
    server = now or before
    what, value = ("task_state", server.task_state) if server.task_state else ("vm_state", server.vm_state)
    return actions.WrongState(action=row.action, server=server.uuid, what=what, value=value)
