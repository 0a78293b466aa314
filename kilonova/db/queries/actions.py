"""Queries of instance actions and their events."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.context import Context, service_context
from kilonova.db.cell_schema import instance_actions, instance_actions_events
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_A, _E = instance_actions.c, instance_actions_events.c

_INSERT = sa.insert(instance_actions)
_LATEST_ID = (
    sa.select(_A.id)
    .where(
        sa.and_(
            _A.instance_uuid == sa.bindparam("b_uuid"),
            _A.request_id == sa.bindparam("b_request"),
            _A.action == sa.bindparam("b_action"),
        )
    )
    .order_by(_A.id.desc())
    .limit(1)
)
_DELETE_UNFINISHED = sa.delete(instance_actions).where(
    _A.instance_uuid == sa.bindparam("b_uuid"),
    _A.request_id == sa.bindparam("b_request"),
    _A.action == sa.bindparam("b_action"),
    _A.finish_time.is_(None),
)
_OPEN_EVENT = sa.insert(instance_actions_events).from_select(
    ["action_id", "event", "start_time", "host", "created_at"],
    sa.select(
        sa.func.max(_A.id), sa.bindparam("b_event", type_=sa.String), sa.bindparam("b_now", type_=sa.DateTime),
        sa.bindparam("b_host", type_=sa.String), sa.bindparam("b_now2", type_=sa.DateTime),
    )
    .where(sa.and_(_A.instance_uuid == sa.bindparam("b_uuid"), _A.request_id == sa.bindparam("b_request"),
                   _A.action == sa.bindparam("b_action")))
    .having(sa.func.max(_A.id).is_not(None)),
)  # fmt: skip
_CLOSE_EVENTS = (
    sa.update(instance_actions_events)
    .where(sa.and_(_E.action_id == sa.bindparam("b_id"), _E.finish_time.is_(None)))
    .values(
        finish_time=sa.bindparam("b_now"),
        updated_at=sa.bindparam("b_now"),
        result=sa.bindparam("b_result"),
        traceback=sa.bindparam("b_traceback"),
        details=sa.bindparam("b_details"),
    )
)
_CLOSE = (
    sa.update(instance_actions)
    .where(_A.id == sa.bindparam("b_id"))
    .values(finish_time=sa.bindparam("b_now"), updated_at=sa.bindparam("b_now"), message=sa.bindparam("b_message"))
)
_LIST = (
    sa.select(instance_actions)
    .where(_A.instance_uuid == sa.bindparam("b_uuid"))
    .order_by(_A.created_at.desc(), _A.id.desc())
)
_SHOW = (
    sa.select(instance_actions)
    .where(sa.and_(_A.instance_uuid == sa.bindparam("b_uuid"), _A.request_id == sa.bindparam("b_request")))
    .order_by(_A.created_at.desc(), _A.id.desc())
    .limit(1)
)
_NEWEST = (
    sa.select(_A.action)
    .where(_A.instance_uuid == sa.bindparam("b_uuid"), _A.action.in_(sa.bindparam("b_actions", expanding=True)))
    .order_by(_A.id.desc())
    .limit(1)
)
FOLLOW_GUEST: Final = "follow_guest"
"""The action that shows how a server's record was corrected."""
MAX_PER_SERVER = 1000
"""The number of actions to keep for each server."""
_OLDEST_TO_KEEP = (
    sa.select(_A.id)
    .where(_A.instance_uuid == sa.bindparam("b_uuid"))
    .order_by(_A.id.desc())
    .limit(1)
    .offset(MAX_PER_SERVER - 1)
)
_DROP_OLDER = sa.delete(instance_actions).where(
    _A.instance_uuid == sa.bindparam("b_uuid"), _A.id < sa.bindparam("b_oldest")
)
_EVENTS = (
    sa.select(instance_actions_events, _A.project_id)
    .join_from(instance_actions_events, instance_actions)
    .where(_E.action_id == sa.bindparam("b_id"))
    .order_by(_E.created_at.desc(), _E.id.desc())
)


def start(
    connection: Connection, server: str, action: str, ctx: Context, *, first: bool = False, at: datetime | None = None
) -> None:
    """Record the start of an action. first: the server is new, so it has no old actions to delete. at: if not now."""
    now = at or clock.utcnow()
    _insert(
        connection,
        {
            "instance_uuid": server,
            "action": action,
            "request_id": ctx.request_id,
            "user_id": ctx.user_id,
            "project_id": ctx.project_id,
            "start_time": now,
            "created_at": now,
        },
        prune=not first,
    )


def discard(connection: Connection, server: str, action: str, request_id: str) -> None:
    """Delete the record of an action that was rejected after its start was recorded."""
    connection.execute(_DELETE_UNFINISHED, {"b_uuid": server, "b_action": action, "b_request": request_id})


def record_finished(connection: Connection, server: str, action: str, ctx: Context, message: str | None = None) -> None:
    """Record the start and end of an action that needs no workflow. message: says what has gone wrong."""
    now = clock.utcnow()
    _insert(
        connection,
        {
            "instance_uuid": server,
            "action": action,
            "request_id": ctx.request_id,
            "user_id": ctx.user_id,
            "project_id": ctx.project_id,
            "start_time": now,
            "finish_time": now,
            "message": message,
            "created_at": now,
            "updated_at": now,
        },
    )


def record_note(connection: Connection, server: str, action: str, text: str) -> None:
    """Record something that Kilonova has done by itself and at once, as an action whose event has these details."""
    ctx = service_context(overwrite=False)
    record_finished(connection, server, action, ctx)
    open_event(connection, server, action, ctx.request_id, action, None)
    close_events(connection, server, action, ctx.request_id, traceback=None, details=text[:255])


def _insert(connection: Connection, row: dict[str, Any], *, prune: bool = True) -> None:
    """Insert an action, and delete the server's oldest actions beyond MAX_PER_SERVER."""
    connection.execute(_INSERT, row)
    oldest = connection.execute(_OLDEST_TO_KEEP, {"b_uuid": row["instance_uuid"]}).scalar() if prune else None
    if oldest is not None:
        connection.execute(_DROP_OLDER, {"b_uuid": row["instance_uuid"], "b_oldest": oldest})


def open_event(connection: Connection, server: str, action: str, request_id: str, event: str, host: str | None) -> None:
    """Record the start of an action's event on a host. Does nothing if the action does not exist."""
    now = clock.utcnow()
    connection.execute(
        _OPEN_EVENT,
        {
            "b_uuid": server,
            "b_action": action,
            "b_request": request_id,
            "b_event": event,
            "b_now": now,
            "b_now2": now,
            "b_host": host,
        },
    )


def close_events(
    connection: Connection, server: str, action: str, request_id: str, *, traceback: str | None, details: str | None
) -> int | None:
    """Finish an action's open events, and return the action's id (None if the action does not exist).

    The events' result is Error if a traceback is given, otherwise Success.
    """
    key = {"b_uuid": server, "b_action": action, "b_request": request_id}
    action_id: int | None = connection.execute(_LATEST_ID, key).scalar()
    if action_id is not None:
        result = "Success" if traceback is None else "Error"
        connection.execute(
            _CLOSE_EVENTS,
            {
                "b_id": action_id,
                "b_now": clock.utcnow(),
                "b_result": result,
                "b_traceback": traceback,
                "b_details": details,
            },
        )
    return action_id


def close(connection: Connection, action_id: int, *, failed: bool) -> None:
    """Record the end of an action."""
    message = "Error" if failed else None
    connection.execute(_CLOSE, {"b_id": action_id, "b_now": clock.utcnow(), "b_message": message})


def list_for_server(database: Database, server: str) -> list[Any]:
    """Return a server's actions, newest first."""
    with database.read() as connection:
        return list(connection.execute(_LIST, {"b_uuid": server}))


def get_with_events(database: Database, server: str, request_id: str) -> tuple[Any, list[Any]] | None:
    """Return the action of a request and its events, newest first; None if there is no such action."""
    with database.read() as connection:
        row = connection.execute(_SHOW, {"b_uuid": server, "b_request": request_id}).first()
        if row is None:
            return None
        return row, list(connection.execute(_EVENTS, {"b_id": row.id}))


def filter_by_period(rows: list[Any], since: datetime | None, before: datetime | None) -> list[Any]:
    """Return the actions last changed between `since` and `before`. None means no bound."""

    def changed_at(row: Any) -> datetime:
        moment: datetime = row.updated_at or row.created_at
        return moment

    return [
        row
        for row in rows
        if (since is None or changed_at(row) >= since) and (before is None or changed_at(row) <= before)
    ]


def find_newest(connection: Connection, server: str, actions: Sequence[str]) -> str | None:
    """Return the name of the server's most recent action that is listed in `actions`, or None."""
    name: str | None = connection.execute(_NEWEST, {"b_uuid": server, "b_actions": list(actions)}).scalar()
    return name
