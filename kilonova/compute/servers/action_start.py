"""The single entry point that starts a workflow for a user's action on a server.

One transaction claims the server by setting its task_state, cancels the workflows that the action supersedes, records
the instance action and stores the new workflow.

The last accepted action wins. A cancelled workflow leaves task_state alone, and agents reject its commands
(`bus.guest_commands.CommandId`). The new workflow waits for the cancelled one to end (the `preempt` step).

The new workflow must then reload the server. A cancelled migration that could not be rolled back may have changed the
server's host.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers import actions, key_access, second_guest
from kilonova.compute.servers.actions import ROWS, Action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.db.queries import actions as records
from kilonova.db.queries import servers
from kilonova.db.queries.workflows import journal, journal_statements
from kilonova.db.queries.workflows.journal_statements import JournalTables
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS, ActionRecord, NewWorkflow
from kilonova.sql.connection import Connection


def start_action(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    name: str,
    params: msgspec.Struct | Callable[[Connection], msgspec.Struct] = NO_PARAMS,
    *,
    before_wake: Callable[[], None] | None = None,
    event: str = "",
    host: str | None = None,
) -> None:
    """Validate the server action `name`, set the server's task_state for it, and start its workflow.

    params: the workflow's parameters, or a function that builds them in the transaction that claims the server.
    before_wake: called after the commit, before a conductor is notified.
    event: the first event of the instance action, if it is not the one that the action declares.
    host: the host on which the action runs, if it is not the server's.
    Raises the errors of `actions.check`, GuestMayBeElsewhere, and WrongState if a concurrent request claimed the server
    first.
    """
    server, cell = require_cell(found)
    row = replace(ROWS[name], event=event) if event else ROWS[name]
    try:
        actions.check(api, row, server, ctx)
    except actions.WrongState:
        if server.task_state == "migrating":  # if that cannot end, the reason and the way out help more
            second_guest.check(api, ctx, row, server, cell)
        raise
    second_guest.check(api, ctx, row, server, cell)
    with api.cells.database(cell).write() as connection:
        built_params = params(connection) if callable(params) else params
        workflow = accept_action(connection, api, ctx, cell, server, row, built_params, host=host)
    if before_wake is not None:
        before_wake()
    wake(api, cell, workflow.id, ctx)


def accept_action(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    cell: str,
    server: Server,
    row: Action,
    params: msgspec.Struct,
    *,
    held_s: float | None = None,
    host: str | None = None,
) -> NewWorkflow:
    """Set a server's task_state, record the instance action and store the workflow, in the caller's transaction.

    row: the action's definition.
    held_s: keep the workflow paused for this many seconds, or until the API request lets it run.
    host: the host on which the action runs, if it is not the server's.
    Raises WrongState if the server has changed meanwhile.
    """
    if not actions.claim(connection, row, server):
        raise _build_state_error(row, servers.read(connection, server.uuid), server)
    if row.task_state is not None:
        connection.announce(server.uuid)  # this task replaces any previous task
    _, tables = api.database(cell)
    overrides = tuple(cancel_workflows(connection, tables, server.uuid, actions.get_overridden_workflows(row)))
    if row.action:
        records.start(connection, server.uuid, row.action, ctx)
    as_user = row.as_user or (row.starts and key_access.may_have_keys(server))
    token = api.passwords.seal_token(ctx.auth_token) if as_user else None
    event = row.event if server.host else row.offloaded_event or row.event
    order = ActionRecord(
        row.name, row.action, event, host or server.host, overrides, answered=held_s is None, sealed_token=token
    )
    workflow = NewWorkflow(ids.new_uuid(), row.workflow, server.uuid, params, ctx.to_message(), order)
    if held_s is None:
        journal.insert(connection, tables, workflow)
    else:
        journal.hold(connection, tables, workflow, held_s)
    return workflow


def start_follow_up(
    connection: Connection,
    api: ApiContext,
    ctx: Context,
    cell: str,
    server: Server,
    before: ActionRecord,
    name: str,
    params: msgspec.Struct,
) -> None:
    """Start the server action `name` as a continuation of a workflow that ends in this transaction.

    before: the action record of the ending workflow; both workflows appear under one instance action.
    """
    row = ROWS[name]
    servers.update(connection, server.uuid, {"task_state": row.task_state})
    order = ActionRecord(row.name, row.action and before.action, row.event, server.host, ())
    workflow = NewWorkflow(ids.new_uuid(), row.workflow, server.uuid, params, ctx.to_message(), order)
    journal.insert(connection, api.database(cell)[1], workflow)
    connection.after_commit.append(lambda: wake(api, cell, workflow.id, ctx))


def cancel_workflows(
    connection: Connection, tables: JournalTables, server: str, names: Collection[str] | None
) -> list[str]:
    """Cancel the server's workflows with these names, or all its workflows if `names` is None.

    Returns the ids of the cancelled workflows and of recently failed workflows. Agents may still have queued commands
    from any of them.
    """
    matching = [
        workflow
        for workflow in journal.list_not_succeeded(connection, tables, server)
        if names is None or workflow.name in names
    ]
    for workflow in matching:
        if workflow.state not in journal_statements.ENDED:
            journal.cancel(connection, tables, server, workflow.id)
    return [workflow.id for workflow in matching]


def _build_state_error(row: Action, now: Server | None, before: Server) -> actions.WrongState:
    server = now or before
    what, value = ("task_state", server.task_state) if server.task_state else ("vm_state", server.vm_state)
    return actions.WrongState(action=row.action, server=server.uuid, what=what, value=value)
