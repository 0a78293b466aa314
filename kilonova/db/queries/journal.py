"""Queries of the workflow journal, for the API database and every cell database.

Every write of a running workflow is fenced: it is conditional on the owner and the epoch, and raises LostWorkflow if it
matches no row. Leases and deadlines use the database's clock. The contents of the log are defined by `workflows`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, sqlite

from kilonova.core import clock, json
from kilonova.core.errors import KilonovaError
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.new_workflow import NewWorkflow
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

FORMAT = 1
"""The format version of a workflow's parameters, step numbers and log. Stored in the log as `format` (default 1).

Increment it for changes that older releases would misread; their conductors skip workflows of a newer format.
"""
_NEW_LOG = json.dump_str({"format": FORMAT})
LIVE = ("running", "undoing", "parked")
"""The states of unfinished workflows, which a conductor has to run or watch."""
HELD = "held"
"""The state of a workflow that must not run until `release` is called or the deadline set by `hold` passes."""
ENDED = ("done", "undone", "failed")
CANCEL = "cancel"
"""The event that cancels a workflow; its key is the workflow's id.

The workflow fails with the code "cancelled" and is undone, unless it is past its `last_return` or undoing already.
"""


class LostWorkflow(KilonovaError):
    """Another conductor has adopted the workflow. The caller must stop it at once and write nothing more."""

    code, message = "lost_workflow", "Workflow {id} is no longer ours at epoch {epoch}."


class JournalTables(NamedTuple):
    """The journal's tables in one database."""

    workflows: sa.Table
    events: sa.Table
    conductors: sa.Table


API = JournalTables(api_schema.workflows, api_schema.workflow_events, api_schema.conductors)
CELL = JournalTables(cell_schema.workflows, cell_schema.workflow_events, cell_schema.conductors)


class Row(NamedTuple):
    """A row of the `workflows` table.

    wake_in: milliseconds until the deadline, negative if it has passed. eventful: events are stored for its subject.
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

    Notify a conductor after the commit (cast `wake_workflow`). Otherwise the orphan poll finds the workflow after about
    two seconds. held: do not run it before `release`.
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
    return connection.execute(_get_statements(connection.dialect.name, tables).insert, values).rowcount == 1


def hold(connection: Connection, tables: JournalTables, new: NewWorkflow, seconds: float) -> None:
    """Insert a workflow in the `held` state. A conductor runs it after `seconds` unless it is discarded.

    `release` lets it run earlier.
    """
    insert(connection, tables, new, held=True)
    postpone(connection, tables, new.id, seconds)


def postpone(connection: Connection, tables: JournalTables, workflow: str, seconds: float) -> None:
    """Set the deadline of a held workflow to `seconds` from now."""
    _set_deadline(connection, tables, seconds, _get_statements(connection.dialect.name, tables).hold, b_id=workflow)


def end_holds(connection: Connection, tables: JournalTables) -> None:
    """Expire the deadlines of all held workflows, so that conductors run them."""
    _set_deadline(connection, tables, -1.0, _get_statements(connection.dialect.name, tables).end_holds)


def _set_deadline(connection: Connection, tables: JournalTables, seconds: float, statement: Any, **where: str) -> None:
    connection.execute(statement, {"wake_ms": int(seconds * 1000), **where})


def release(connection: Connection, tables: JournalTables, workflow: str, new: NewWorkflow | None = None) -> bool:
    """Let a held workflow run. Returns False if it is no longer held.

    new: if given, its parameters replace the stored ones.
    """
    statements = _get_statements(connection.dialect.name, tables)
    values = {"b_id": workflow, "at": clock.utcnow()}
    if new is None:
        return connection.execute(statements.release, values).rowcount == 1
    return connection.execute(statements.release_with, {**values, "params": json.dump_str(new.document)}).rowcount == 1


def discard(connection: Connection, tables: JournalTables, workflow: str) -> bool:
    """Delete a held workflow; False if it is not held."""
    return (
        connection.execute(_get_statements(connection.dialect.name, tables).discard, {"b_id": workflow}).rowcount == 1
    )


def list_live(connection: Connection, tables: JournalTables, subject: str) -> list[WorkflowSummary]:
    """Return the unfinished workflows of a subject (usually a server), including held ones, oldest first."""
    rows = connection.execute(_get_statements(connection.dialect.name, tables).live_of, {"b_subject": subject})
    return [WorkflowSummary(*row) for row in rows]


def add_event(
    connection: Connection, tables: JournalTables, subject: str, name: str, key: str, payload: dict[str, Any]
) -> bool:
    """Store an event for the subject's unfinished workflows. Returns False, storing nothing, if it has none."""
    values = {"b_subject": subject, "name": name, "key": key, "payload": json.dump_str(payload), "at": clock.utcnow()}
    return connection.execute(_get_statements(connection.dialect.name, tables).add_event, values).rowcount == 1


def cancel(connection: Connection, tables: JournalTables, subject: str, workflow: str) -> None:
    """Request the cancellation of a workflow. It takes effect with its next step or wake-up."""
    add_event(connection, tables, subject, CANCEL, workflow, {"status": "completed"})


def is_cancelled(connection: Connection, tables: JournalTables, subject: str, workflow: str) -> bool:
    """Return whether the cancellation of an unfinished workflow was requested."""
    values = {"b_subject": subject, "b_name": CANCEL, "b_key": workflow}
    return connection.execute(_get_statements(connection.dialect.name, tables).event, values).first() is not None


def list_not_succeeded(connection: Connection, tables: JournalTables, subject: str) -> list[WorkflowSummary]:
    """Return the subject's workflows that are unfinished, undone or failed, oldest first.

    Workflows that ended long ago are missing, because `prune` deletes them.
    """
    rows = connection.execute(_get_statements(connection.dialect.name, tables).unfinished, {"b_subject": subject})
    return [WorkflowSummary(*row) for row in rows]


# -- for the engine ------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Journal:
    """The workflow journal of one database, as accessed by one conductor. me: that conductor's id."""

    database: Database
    tables: JournalTables
    me: str

    @property
    def _statements(self) -> _Statements:
        return _get_statements(self.database.dialect, self.tables)

    def claim(self, connection: Connection, workflow: str) -> Row | None:
        """Lock and return a workflow if this conductor may run it; otherwise return None.

        It may run a workflow that has no owner, that it already owns, or whose owner's lease has expired.
        """
        row = connection.execute(self._statements.claim, {"b_id": workflow, "me": self.me}).first()
        return None if row is None else Row(*row)

    def take_ownership(self, connection: Connection, row: Row, *, state: str, step: int, log: str) -> int:
        """Become the owner of a claimed workflow and write its first state. Returns its epoch. Raises LostWorkflow."""
        values = {
            "b_id": row.id,
            "b_epoch": row.epoch,
            "me": self.me,
            "epoch": row.epoch + 1,
            "state": state,
            "step": step,
            "log": log,
            "at": clock.utcnow(),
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
    ) -> None:
        """Write a workflow's state if this conductor still owns it at this epoch. Raises LostWorkflow."""
        values = {
            "b_id": workflow,
            "me": self.me,
            "b_epoch": epoch,
            "state": state,
            "step": step,
            "log": log,
            "wake_ms": wake_ms,
            "error": error,
            "at": clock.utcnow(),
        }
        if connection.execute(self._statements.write, values).rowcount != 1:
            raise LostWorkflow(id=workflow, epoch=epoch)

    def load(self, connection: Connection, workflow: str) -> Row | None:
        """Read a workflow without a lock."""
        row = connection.execute(self._statements.load, {"b_id": workflow}).first()
        return None if row is None else Row(*row)

    def list_events(self, connection: Connection, subject: str) -> list[StoredEvent]:
        """Return the stored events of a subject, oldest first."""
        return [StoredEvent(*row) for row in connection.execute(self._statements.events, {"b_subject": subject})]

    def consume(self, connection: Connection, ids: Sequence[int]) -> None:
        """Delete events by id."""
        if ids:
            connection.execute(self._statements.consume, {"ids": list(ids)})

    def delete_events(self, connection: Connection, subject: str, *, keep: Iterable[str] = ()) -> None:
        """Delete the subject's events, except those whose name is in `keep`."""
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
        """Return the ids of workflows without a live owner, and of held ones whose deadline has passed."""
        statements = (self._statements.unowned, self._statements.of_dead, self._statements.overdue)
        return [row[0] for statement in statements for row in connection.execute(statement, {"most": limit})]

    def list_owned(self, connection: Connection) -> list[str]:
        """Return the ids of unfinished workflows that this conductor owns."""
        return [row[0] for row in connection.execute(self._statements.mine, {"me": self.me})]

    def list_parked_with_events(self, connection: Connection) -> list[str]:
        """Return the ids of this conductor's parked workflows whose subject has events, to detect lost wake-ups."""
        return [row[0] for row in connection.execute(self._statements.eventful, {"me": self.me})]

    def prune(self, connection: Connection, older_s: float, limit: int = 500) -> int:
        """Delete up to `limit` workflows that ended more than `older_s` seconds ago. Returns their number.

        Also deletes events of the same age whose subject has no unfinished workflow.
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


# -- statements ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Statements:
    insert: Any
    hold: Any
    end_holds: Any
    overdue: Any
    release: Any
    release_with: Any
    discard: Any
    live_of: Any
    unfinished: Any
    add_event: Any
    event: Any
    claim: Any
    take: Any
    write: Any
    load: Any
    events: Any
    consume: Any
    forget: Any
    forget_but: Any
    lease_left: Any
    lease_make: Any
    lease_renew: Any
    unowned: Any
    of_dead: Any
    mine: Any
    eventful: Any
    old: Any
    prune: Any
    prune_events: Any


def _bind(name: str, type_: Any = None) -> sa.BindParameter[Any]:
    return sa.bindparam(name, type_=type_)


@lru_cache(maxsize=64)
def _get_statements(dialect: str, tables: JournalTables) -> _Statements:
    now = Database.clock(dialect)
    rows = _build_workflow_statements(dialect, tables, now)
    return _Statements(**rows, **_build_event_statements(tables), **_build_conductor_statements(tables, now))


def _build_workflow_statements(dialect: str, tables: JournalTables, now: Any) -> dict[str, Any]:
    w, e, c = tables
    live = w.c.state.in_(LIVE)
    dead = sa.select(c.c.id).where(c.c.lease_until < now)
    columns = (
        w.c.id,
        w.c.name,
        w.c.subject,
        w.c.params,
        w.c.context,
        w.c.state,
        w.c.step,
        w.c.log,
        w.c.owner,
        w.c.epoch,
        w.c.error,
        (w.c.wake_at - now).label("wake_in"),
        sa.exists().where(e.c.subject == w.c.subject).label("eventful"),
    )
    held = sa.and_(w.c.id == _bind("b_id"), w.c.state == HELD)
    owned = sa.and_(w.c.id == _bind("b_id"), w.c.owner == _bind("me"), w.c.epoch == _bind("b_epoch"))
    overdue = sa.and_(w.c.state == HELD, w.c.wake_at < now)
    takeable = sa.or_(w.c.owner.is_(None), w.c.owner == _bind("me"), w.c.owner.in_(dead))
    claim = sa.select(*columns).where(w.c.id == _bind("b_id"), sa.or_(live, overdue), takeable)
    release = w.update().where(held).values(state="running", wake_at=None, updated_at=_bind("at"))
    deadline = {"wake_at": now + _bind("wake_ms", sa.BigInteger)}
    # params may contain a password or a token, so they are cleared when the workflow ends
    params = sa.case((_bind("state", sa.String).in_(ENDED), sa.literal("{}", sa.Text)), else_=w.c.params)
    state = {"state": _bind("state"), "step": _bind("step"), "log": _bind("log"), "updated_at": _bind("at")}
    of_subject = (
        sa.select(w.c.id, w.c.name, w.c.owner, w.c.state)
        .where(w.c.subject == _bind("b_subject"))
        .order_by(w.c.created_at, w.c.id)
    )
    return {
        "insert": _build_insert_ignore(dialect, w),
        "hold": w.update().where(held).values(deadline),
        "end_holds": w.update().where(w.c.state == HELD, w.c.wake_at.is_not(None)).values(deadline),
        "overdue": sa.select(w.c.id).where(overdue).limit(_bind("most", sa.Integer)),
        "release": release,
        "release_with": release.values(params=_bind("params")),
        "discard": w.delete().where(held),
        "live_of": of_subject.where(w.c.state.in_((*LIVE, HELD))),
        "unfinished": of_subject.where(w.c.state != "done"),
        "claim": claim.with_for_update(skip_locked=True) if dialect != "sqlite" else claim,
        "take": w.update()
        .where(w.c.id == _bind("b_id"), w.c.epoch == _bind("b_epoch"))
        .values(owner=_bind("me"), epoch=_bind("epoch"), **state),
        "write": w.update()
        .where(owned)
        .values(wake_at=now + _bind("wake_ms", sa.BigInteger), error=_bind("error", sa.Text), params=params, **state),
        "load": sa.select(*columns).where(w.c.id == _bind("b_id")),
        "unowned": sa.select(w.c.id).where(live, w.c.owner.is_(None)).limit(_bind("most", sa.Integer)),
        "of_dead": sa.select(w.c.id).where(live, w.c.owner.in_(dead)).limit(_bind("most", sa.Integer)),
        "mine": sa.select(w.c.id).where(live, w.c.owner == _bind("me")),
        "old": sa.select(w.c.id)
        .where(w.c.state.in_(ENDED), w.c.updated_at < _bind("cutoff"))
        .limit(_bind("most", sa.Integer)),
        "prune": w.delete().where(w.c.id.in_(sa.bindparam("ids", expanding=True))),
    }


def _build_event_statements(tables: JournalTables) -> dict[str, Any]:
    w, e, _conductors = tables
    has_workflow = sa.exists().where(w.c.subject == _bind("b_subject"), w.c.state.in_((*LIVE, HELD)))
    values = sa.select(
        _bind("b_subject", sa.String),
        _bind("name", sa.String),
        _bind("key", sa.String),
        _bind("payload", sa.Text),
        _bind("at", e.c.created_at.type),
    ).where(has_workflow)
    of_subject = e.c.subject == _bind("b_subject")
    eventful = sa.select(w.c.id).where(
        w.c.state == "parked", w.c.owner == _bind("me"), w.c.subject.in_(sa.select(e.c.subject))
    )
    return {
        "add_event": _preserve_rowcount(
            e.insert().from_select(["subject", "name", "key", "payload", "created_at"], values)
        ),
        "event": sa.select(e.c.id).where(of_subject, e.c.name == _bind("b_name"), e.c.key == _bind("b_key")),
        "events": sa.select(e.c.id, e.c.name, e.c.key, e.c.payload).where(of_subject).order_by(e.c.id),
        "consume": e.delete().where(e.c.id.in_(sa.bindparam("ids", expanding=True))),
        "forget": e.delete().where(of_subject),
        "forget_but": e.delete().where(of_subject, e.c.name.not_in(sa.bindparam("keep", expanding=True))),
        "eventful": eventful,
        "prune_events": e.delete().where(
            e.c.created_at < _bind("cutoff"),
            e.c.subject.not_in(sa.select(w.c.subject).where(w.c.state.in_((*LIVE, HELD)))),
        ),
    }


def _build_conductor_statements(tables: JournalTables, now: Any) -> dict[str, Any]:
    c = tables.conductors
    until = now + _bind("lease_ms", sa.BigInteger)
    return {
        "lease_left": sa.select(c.c.lease_until - now).where(c.c.id == _bind("me")),
        "lease_make": c.insert().values(id=_bind("me"), host=_bind("host"), started=now, lease_until=until),
        "lease_renew": c.update().where(c.c.id == _bind("me")).values(lease_until=until),
    }


def _build_insert_ignore(dialect: str, table: sa.Table) -> Any:
    if dialect == "sqlite":
        return _preserve_rowcount(sqlite.insert(table).on_conflict_do_nothing(index_elements=["id"]))
    if dialect == "postgresql":
        from sqlalchemy.dialects import postgresql  # this import takes 30 ms, which SQLite does not need

        return _preserve_rowcount(postgresql.insert(table).on_conflict_do_nothing(index_elements=["id"]))
    return _preserve_rowcount(mysql.insert(table).prefix_with("IGNORE"))


def _preserve_rowcount(insert: Any) -> Any:
    """Make `rowcount` of an INSERT reliable on all databases, without an implicit RETURNING."""
    return insert.inline().execution_options(preserve_rowcount=True)
