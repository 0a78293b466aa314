"""Queries of the workflow journal, for the API database and every cell database.

A running workflow's row is written only if its owning conductor and its epoch (a counter of ownership changes) still
match; otherwise LostWorkflow is raised. Leases and deadlines use the database's clock. The package `workflows` defines
the contents of a workflow's log.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.core import clock, json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.workflows.journal_statements import CANCEL, HELD, JournalTables, Statements, get_statements
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

FORMAT = 2
"""The newest format version of a workflow's parameters and log. Stored in the log as `format` (default 1).

Increment it for changes that older releases would misread; their conductors skip workflows of a newer format. In
format 2, step numbers have a meaning only together with the names in the log.
"""
FIRST_FORMAT = 1
"""The format of entries that conductors of release 0.2.0 cannot misread (see `engine.stored_steps`)."""
_NEW_LOG = json.dump_str({"format": FIRST_FORMAT})


class LostWorkflow(KilonovaError):
    """Another conductor has adopted the workflow. The caller must stop it at once and write nothing more."""

    code, message = "lost_workflow", "Workflow {id} is no longer ours at epoch {epoch}."


API = JournalTables(api_schema.workflows, api_schema.workflow_events, api_schema.conductors)
CELL = JournalTables(cell_schema.workflows, cell_schema.workflow_events, cell_schema.conductors)


class Row(NamedTuple):
    """A workflow as stored in the `workflows` table.

    wake_in: milliseconds until its deadline, negative if that has passed.
    eventful: whether events are waiting for the workflow's subject (usually a server).
    """

    id: str
    name: str
    subject: str
    params: str
    context: str
    state: str
    step: int
    log: str
    owner: str | None
    epoch: int
    error: str | None
    wake_in: int | None
    eventful: bool
    created_at: datetime


class StoredEvent(NamedTuple):
    """An event stored for the workflows of a subject (usually a server). payload: JSON text."""

    id: int
    name: str
    key: str
    payload: str


class WorkflowSummary(NamedTuple):
    """A workflow's id, name, owning conductor and state."""

    id: str
    name: str
    owner: str | None
    state: str


# -- part of the caller's transaction --------------------------------------------------------------------------------


def insert(connection: Connection, tables: JournalTables, new: NewWorkflow, *, held: bool = False) -> bool:
    """Insert a workflow in the caller's transaction, unless its id exists. Returns whether it was inserted.

    After the commit, the caller should cast `wake_workflow` to a conductor; otherwise the conductors' poll for unowned
    workflows finds it after about two seconds. held: do not run the workflow until `release` is called.
    """
    moment = clock.utcnow()
    values = {
        "id": new.id,
        "name": new.name,
        "subject": new.subject,
        "params": json.dump_str(new.document),
        "context": json.dump_str(new.context),
        "state": HELD if held else "running",
        "step": 0,
        "log": _NEW_LOG,
        "owner": None,
        "epoch": 0,
        "wake_at": None,
        "error": None,
        "created_at": moment,
        "updated_at": moment,
    }
    return connection.execute(get_statements(connection.dialect.name, tables).insert, values).rowcount == 1


def hold(connection: Connection, tables: JournalTables, new: NewWorkflow, seconds: float) -> None:
    """Insert a workflow with a delayed start (state `held`): a conductor runs it after `seconds`.

    Until then, `release` starts it early and `discard` deletes it.
    """
    insert(connection, tables, new, held=True)
    postpone(connection, tables, new.id, seconds)


def postpone(connection: Connection, tables: JournalTables, workflow: str, seconds: float) -> None:
    """Delay the start of a held (not yet started) workflow until `seconds` from now."""
    _set_deadline(connection, tables, seconds, get_statements(connection.dialect.name, tables).hold, b_id=workflow)


def end_holds(connection: Connection, tables: JournalTables) -> None:
    """Make all workflows with a delayed start (state `held`) due now, so that conductors run them."""
    _set_deadline(connection, tables, -1.0, get_statements(connection.dialect.name, tables).end_holds)


def _set_deadline(connection: Connection, tables: JournalTables, seconds: float, statement: Any, **where: str) -> None:
    connection.execute(statement, {"wake_ms": int(seconds * 1000), **where})


def release(connection: Connection, tables: JournalTables, workflow: str, new: NewWorkflow | None = None) -> bool:
    """Let a workflow with a delayed start (state `held`) run now. Returns False if it is no longer held.

    new: if given, its parameters replace the stored ones.
    """
    statements = get_statements(connection.dialect.name, tables)
    values = {"b_id": workflow, "at": clock.utcnow()}
    if new is None:
        return connection.execute(statements.release, values).rowcount == 1
    return connection.execute(statements.release_with, {**values, "params": json.dump_str(new.document)}).rowcount == 1


def discard(connection: Connection, tables: JournalTables, workflow: str) -> bool:
    """Delete a workflow whose start is still delayed (state `held`). Returns False if it is in another state."""
    return connection.execute(get_statements(connection.dialect.name, tables).discard, {"b_id": workflow}).rowcount == 1


def list_live(connection: Connection, tables: JournalTables, subject: str) -> list[WorkflowSummary]:
    """Return the unfinished workflows of a subject (usually a server uuid), oldest first.

    Workflows whose start is delayed (state `held`) are included.
    """
    rows = connection.execute(get_statements(connection.dialect.name, tables).live_of, {"b_subject": subject})
    return [WorkflowSummary(*row) for row in rows]


def read_live_params(connection: Connection, tables: JournalTables, subject: str, name: str) -> dict[str, Any]:
    """Return the stored parameters of a subject's unfinished workflows of one name, by workflow id."""
    statement = get_statements(connection.dialect.name, tables).live_params
    rows = connection.execute(statement, {"b_subject": subject, "b_name": name})
    return {workflow: json.loads(params) for workflow, params in rows}


def add_event(
    connection: Connection, tables: JournalTables, subject: str, name: str, key: str, payload: dict[str, Any]
) -> bool:
    """Store an event for the unfinished workflows of `subject` (usually a server uuid) to consume.

    Returns False, and stores nothing, if there is no such workflow.
    """
    values = {"b_subject": subject, "name": name, "key": key, "payload": json.dump_str(payload), "at": clock.utcnow()}
    return connection.execute(get_statements(connection.dialect.name, tables).add_event, values).rowcount == 1


def cancel(connection: Connection, tables: JournalTables, subject: str, workflow: str) -> None:
    """Request the cancellation of a workflow. It takes effect with its next step or wake-up."""
    add_event(connection, tables, subject, CANCEL, workflow, {"status": "completed"})


def is_cancelled(connection: Connection, tables: JournalTables, subject: str, workflow: str) -> bool:
    """Return whether the cancellation of an unfinished workflow was requested."""
    values = {"b_subject": subject, "b_name": CANCEL, "b_key": workflow}
    return connection.execute(get_statements(connection.dialect.name, tables).event, values).first() is not None


def list_not_succeeded(connection: Connection, tables: JournalTables, subject: str) -> list[WorkflowSummary]:
    """Return the unfinished, rolled-back and failed workflows of `subject` (usually a server), oldest first.

    Workflows that ended long ago are missing, because `prune` deletes them.
    """
    rows = connection.execute(get_statements(connection.dialect.name, tables).unfinished, {"b_subject": subject})
    return [WorkflowSummary(*row) for row in rows]


# -- for the engine ------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Journal:
    """The workflow journal of one database, as accessed by one conductor. me: that conductor's id."""

    database: Database
    tables: JournalTables
    me: str

    @property
    def _statements(self) -> Statements:
        return get_statements(self.database.dialect, self.tables)

    def claim(self, connection: Connection, workflow: str) -> Row | None:
        """Lock and return a workflow if this conductor may run it; otherwise return None.

        It may run a workflow that has no owner, that it already owns, or whose owner's lease has expired.
        """
        row = connection.execute(self._statements.claim, {"b_id": workflow, "me": self.me}).first()
        return None if row is None else Row(*row)

    def take_ownership(
        self, connection: Connection, row: Row, *, state: str, step: int, log: str, at: datetime | None = None
    ) -> int:
        """Make this conductor the owner of a workflow locked by `claim`, and write its state, step and log.

        Returns the workflow's ownership epoch, which later writes must pass. Raises LostWorkflow if another conductor
        has taken the workflow.
        """
        values = {
            "b_id": row.id,
            "b_epoch": row.epoch,
            "me": self.me,
            "epoch": row.epoch + 1,
            "state": state,
            "step": step,
            "log": log,
            "at": at or clock.utcnow(),
        }
        if connection.execute(self._statements.take, values).rowcount != 1:
            raise LostWorkflow(id=row.id, epoch=row.epoch)
        return row.epoch + 1

    def write(
        self,
        connection: Connection,
        workflow: str,
        epoch: int,
        *,
        state: str,
        step: int,
        log: str,
        wake_ms: int | None = None,
        error: str | None = None,
        at: datetime | None = None,
        after: datetime | None = None,
    ) -> None:
        """Save a workflow's progress, if this conductor still owns it.

        epoch: the ownership counter that `take_ownership` returned.
        at, after: the time of this write, and that of the previous one.

        Raises LostWorkflow if another conductor has taken over, or if the database has lost the previous write.
        """
        values = {
            "b_id": workflow,
            "me": self.me,
            "b_epoch": epoch,
            "state": state,
            "step": step,
            "log": log,
            "wake_ms": wake_ms,
            "error": error,
            "at": at or clock.utcnow(),
            "b_after": after,
        }
        if connection.execute(self._statements.write, values).rowcount != 1:
            raise LostWorkflow(id=workflow, epoch=epoch)

    def load(self, connection: Connection, workflow: str) -> Row | None:
        """Read a workflow without a lock."""
        row = connection.execute(self._statements.load, {"b_id": workflow}).first()
        return None if row is None else Row(*row)

    def list_events(self, connection: Connection, subject: str) -> list[StoredEvent]:
        """Return the events stored for the workflows of `subject` (usually a server), oldest first."""
        return [StoredEvent(*row) for row in connection.execute(self._statements.events, {"b_subject": subject})]

    def consume(self, connection: Connection, ids: Sequence[int]) -> None:
        """Delete stored workflow events by id, once a workflow has handled them."""
        if ids:
            connection.execute(self._statements.consume, {"ids": list(ids)})

    def delete_events(self, connection: Connection, subject: str, *, keep: Iterable[str] = ()) -> None:
        """Delete the workflow events stored for `subject` (usually a server), except those named in `keep`."""
        kept_names = list(keep)
        values: dict[str, Any] = {"b_subject": subject} | ({"keep": kept_names} if kept_names else {})
        connection.execute(self._statements.forget_but if kept_names else self._statements.forget, values)

    def renew_lease(self, connection: Connection, host: str, lease_ms: int) -> int:
        """Renew or create this conductor's lease.

        Returns the milliseconds that the old lease had left: negative if it had expired or did not exist.
        """
        remaining_ms = connection.execute(self._statements.lease_left, {"me": self.me}).scalar()
        if remaining_ms is None:
            connection.execute(self._statements.lease_make, {"me": self.me, "host": host, "lease_ms": lease_ms})
            return -1
        connection.execute(self._statements.lease_renew, {"me": self.me, "lease_ms": lease_ms})
        return int(remaining_ms)

    def list_orphans(self, connection: Connection, limit: int) -> list[str]:
        """Return the ids of workflows that need a conductor: no live one owns them, or their delayed start is due."""
        statements = (self._statements.unowned, self._statements.of_dead, self._statements.overdue)
        return [row[0] for statement in statements for row in connection.execute(statement, {"most": limit})]

    def list_owned(self, connection: Connection) -> list[str]:
        """Return the ids of unfinished workflows that this conductor owns."""
        return [row[0] for row in connection.execute(self._statements.mine, {"me": self.me})]

    def list_parked_with_events(self, connection: Connection) -> list[str]:
        """Return the ids of this conductor's waiting (parked) workflows that have unprocessed events.

        The conductor polls this, in case the message that should have woken a workflow was lost.
        """
        return [row[0] for row in connection.execute(self._statements.eventful, {"me": self.me})]

    def prune(self, connection: Connection, older_s: float, limit: int = 500) -> int:
        """Delete up to `limit` workflows that ended more than `older_s` seconds ago. Returns their number.

        Also deletes events of the same age, unless their subject (usually a server) has an unfinished workflow.
        """
        cutoff = clock.after(-older_s)
        connection.execute(self._statements.prune_events, {"cutoff": cutoff})
        rows = connection.execute(self._statements.old, {"cutoff": cutoff, "most": limit})
        ids = [row[0] for row in rows]
        if ids:
            connection.execute(self._statements.prune, {"ids": ids})
        return len(ids)


def is_transient(error: BaseException) -> bool:
    """Return whether a database error is temporary, such as a lost connection, a deadlock or a lock time-out."""
    return isinstance(error, sa.exc.OperationalError | sa.exc.InterfaceError | sa.exc.TimeoutError)


def get_tables(metadata: sa.MetaData) -> JournalTables:
    """Return the journal's tables from a SQLAlchemy MetaData."""
    return JournalTables(*(metadata.tables[name] for name in ("workflows", "workflow_events", "conductors")))
