"""Workflow `change_cell`: moves a server's database rows to its host's cell, after a move across cells or its revert.

No transaction spans two databases. So the rows are frozen, then copied, and then the instance mapping decides which of
the two cells keeps them. The server remains usable while its rows are in the wrong cell. After a failure, a periodic
reconciler starts this workflow again.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import delete, lookup
from kilonova.compute.servers.migration_setup import ChangeCell
from kilonova.core import states
from kilonova.core.context import Context
from kilonova.core.errors import NotFound, TryAgain
from kilonova.db.queries import build_requests, cross_cell_copy, servers
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import NOTHING, TRIES, Done, Failure, NoState, Run, Step, Workflow, Write, declare
from kilonova.workflows.engine.step_runner import Cancelled
from kilonova.workflows.steps.preempt import (
    PreemptionTimeout,
    change_unless_overridden,
    is_overridden,
    wait_for_all_others,
)

CellRun = Run[ChangeCell, NoState]


@declare
def change_cell() -> Workflow[ChangeCell, NoState]:
    """Move the database rows of a server to the cell of its host."""
    steps = (
        Step("settle", wait_for_all_others, NOTHING, why="Workflows cannot change their database."),
        Step("freeze", freeze, NOTHING, why="Requests that would change the rows get 503, so that none is lost."),
        Step("copy", copy, NOTHING, why="Requests do not find the copy yet. It is deleted after a failure."),
        Step("map", map_server, NOTHING, why="From now on requests go to the new cell.", tries=TRIES),
    )
    return Workflow("change_cell", ChangeCell, NoState, steps, "freeze", finish, on_failed, finish)


def freeze(api: ApiContext, run: CellRun) -> Done[NoState]:
    """Set the task_state that blocks all changes to the server. Fails if another action has started meanwhile."""

    def write(connection: Connection) -> None:
        if is_overridden(api, run, connection):
            raise Cancelled
        for other in journal.list_live(connection, api.database(run.database)[1], run.subject):
            if other.id != run.id:
                raise PreemptionTimeout(name=other.name)
        servers.update(connection, run.subject, {"task_state": states.CHANGING_CELL})

    return Done(write=write)


def copy(api: ApiContext, run: CellRun) -> None:
    """Copy the server's database rows into its new cell, replacing an older copy there.

    The server's version number tells which copy is newer, because it only increases, even across cells.
    """
    run.on_lease_lost(partial(delete_unmapped, api, run.params.cell, run.subject), at_end=True)
    with api.cells.database(run.database).read() as connection:
        frozen, rows = servers.read(connection, run.subject), cross_cell_copy.read(connection, run.subject)
    run.note("read", True)  # fails if another conductor has taken over and may have unfrozen the rows
    with api.cells.database(run.params.cell).write() as connection:
        servers.lock(connection, run.subject)
        existing = servers.read(connection, run.subject, deleted=True)
        if frozen is not None and (existing is None or existing.version < frozen.version):
            cross_cell_copy.delete(connection, run.subject)
            cross_cell_copy.insert(connection, run.subject, rows)


def map_server(api: ApiContext, run: CellRun) -> None:
    """Write the server's new cell into its instance mapping, at most once.

    A retry of this step must change nothing, because a resize revert may have moved the server back in the meantime.
    """
    mapping = build_requests.get_mapping(api.cells.api, run.subject)
    server = servers.get(api.cells.database(run.database), run.subject)
    if mapping is None or mapping.cell_uuid != run.database or server is None:
        return
    if server.task_state == states.CHANGING_CELL:
        run.note("mapping", True)  # fails if another conductor took over before the mapping was read
        with api.cells.api.write() as connection:
            if not build_requests.change_cell(connection, mapping, run.params.cell):
                raise TryAgain


def finish(api: ApiContext, run: CellRun, _failure: Failure | None = None) -> Write:
    """Delete the server's unused rows: in the source cell after a success, else in the target cell.

    If the user asked to delete the server during the change of cells, that deletion starts now.
    """
    mapping = build_requests.get_mapping(api.cells.api, run.subject)
    moved = mapping is not None and mapping.cell_uuid != run.database
    if mapping is not None and not moved:
        with api.cells.api.write() as connection:  # so that a conductor that wakes up late cannot change it any more
            if not build_requests.change_cell(connection, mapping, run.database):
                raise TryAgain
        delete_unmapped(api, run.params.cell, run.subject, besides=run.id)
    elif mapping is not None and mapping.queued_for_delete:
        owner = Context(user_id=mapping.user_id, project_id=mapping.project_id, is_admin=True, overwrite=False)
        with suppress(NotFound):
            delete.delete(api, owner, lookup.find(api, owner, run.subject))

    def write(connection: Connection) -> None:
        if servers.update(connection, run.subject, {"task_state": None}, tasks=(states.CHANGING_CELL,)) and moved:
            cross_cell_copy.delete(connection, run.subject)

    return write


def on_failed(api: ApiContext, run: CellRun, _failure: Failure) -> Write:
    """Clear the task_state when moving a server's rows to another cell fails early. The rows stay in their cell."""
    return change_unless_overridden(api, run, {"task_state": None})


def delete_unmapped(api: ApiContext, cell: str, uuid: str, besides: str = "") -> bool:
    """Delete a stale copy of a server's rows from a cell. Returns whether a copy was deleted.

    A copy is stale if the server is mapped to another cell and has no unfinished workflow there. besides: the id of a
    workflow to ignore.
    """
    copied = servers.get(api.cells.database(cell), uuid)
    mapping = build_requests.get_mapping(api.cells.api, uuid)
    if copied is None or mapping is None or mapping.cell_uuid is None or mapping.cell_uuid == cell:
        return False
    database, tables = api.database(mapping.cell_uuid)
    with database.read() as connection:
        busy = any(workflow.id != besides for workflow in journal.list_live(connection, tables, uuid))
        if busy or servers.read(connection, uuid, deleted=True) is None:
            return False
    with api.cells.database(cell).write() as connection:
        servers.lock(connection, uuid)
        if unchanged := servers.read(connection, uuid) == copied:
            cross_cell_copy.delete(connection, uuid)
    return unchanged
