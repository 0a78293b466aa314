"""The SQL statements of the workflow journal, with the states and row types that they use."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, sqlite

from kilonova.core.data_classes import dataclass
from kilonova.sql.engine import Database

LIVE = ("running", "undoing", "parked")
"""The states of unfinished workflows, which a conductor has to run or watch."""
HELD = "held"
"""The state of a workflow that must not run until `release` is called or the deadline set by `hold` passes."""
ENDED = ("done", "undone", "failed")
CANCEL = "cancel"
"""The event that cancels a workflow; its key is the workflow's id.

The workflow fails with the code "cancelled" and is undone, unless it is past its `last_return` or undoing already.
"""


class JournalTables(NamedTuple):
    """The journal's tables in one database."""

    workflows: sa.Table
    events: sa.Table
    conductors: sa.Table


@dataclass(frozen=True, slots=True)
class Statements:
    insert: Any
    hold: Any
    end_holds: Any
    overdue: Any
    release: Any
    release_with: Any
    discard: Any
    live_of: Any
    live_params: Any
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
def get_statements(dialect: str, tables: JournalTables) -> Statements:
    now = Database.clock(dialect)
    rows = _build_workflow_statements(dialect, tables, now)
    return Statements(**rows, **_build_event_statements(tables), **_build_conductor_statements(tables, now))


def _build_workflow_statements(dialect: str, tables: JournalTables, now: Any) -> dict[str, Any]:
    w, e, c = tables
    live = w.c.state.in_(LIVE)
    dead = sa.select(c.c.id).where(c.c.lease_until < now)
    columns = (
        *w.c["id", "name", "subject", "params", "context", "state", "step", "log", "owner", "epoch", "error"],
        (w.c.wake_at - now).label("wake_in"),
        sa.exists().where(e.c.subject == w.c.subject).label("eventful"),
        w.c.created_at,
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
        "live_params": of_subject.with_only_columns(w.c.id, w.c.params).where(
            w.c.state.in_((*LIVE, HELD)), w.c.name == _bind("b_name")
        ),
        "unfinished": of_subject.where(w.c.state != "done"),
        "claim": claim.with_for_update(skip_locked=True) if dialect != "sqlite" else claim,
        "take": w.update()
        .where(w.c.id == _bind("b_id"), w.c.epoch == _bind("b_epoch"))
        .values(owner=_bind("me"), epoch=_bind("epoch"), **state),
        "write": w.update()
        .where(owned, w.c.updated_at == sa.func.coalesce(_bind("b_after", w.c.updated_at.type), w.c.updated_at))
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
