"""Queries of what a cell knows about the commands that hosts have run: their workflows and instance actions."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import instance_actions, instance_actions_events, workflows
from kilonova.db.queries.reconciliation import split_chunks
from kilonova.db.queries.workflows.journal_statements import HELD, LIVE
from kilonova.sql.connection import Connection

_W, _A, _E = workflows.c, instance_actions.c, instance_actions_events.c
_IDS: sa.BindParameter[str] = sa.bindparam("b_ids", expanding=True)
_IS_UNFINISHED = _W.state.in_((*LIVE, HELD))
_COLUMNS = sa.select(_W.id, _W.subject, _W.name, _W.epoch, _W.step, sa.case((_IS_UNFINISHED, _W.log)), _W.context)
_BY_ID = _COLUMNS.where(_W.id.in_(_IDS))
_UNFINISHED = _COLUMNS.where(_IS_UNFINISHED)
_OF_SERVERS = _UNFINISHED.where(_W.subject.in_(_IDS))
_OF_EARLIER_EPOCHS = _UNFINISHED.where(_W.epoch < sa.bindparam("b_epoch"), _W.created_at < sa.bindparam("b_time"))
_DISOWN = (
    sa.update(workflows)
    .where(_W.id == sa.bindparam("b_id"), _W.epoch < sa.bindparam("b_epoch"))
    .values(owner=None, epoch=sa.bindparam("b_new_epoch"))
)
_ACTIONS = sa.select(_A.instance_uuid, _A.action, _A.request_id, _A.start_time).where(
    _A.instance_uuid.in_(_IDS), _A.request_id.in_(sa.bindparam("b_requests", expanding=True))
)
_TIME = sa.bindparam("b_time", type_=_A.finish_time.type)
_OF_SERVER = _A.instance_uuid == sa.bindparam("b_server")
_ENDED_LATER = sa.select(_A.id).where(
    _OF_SERVER,
    _A.finish_time > _TIME,
    _A.finish_time > _A.start_time,  # unlike the actions without a workflow
    sa.or_(_A.message.is_(None), _A.start_time < _TIME),
)
_BEGUN_LATER = sa.select(_A.id).where(
    _OF_SERVER, _A.start_time > _TIME, _A.finish_time > _A.start_time, _A.message.is_(None)
)
_OPEN_ACTIONS = sa.select(_A.id, _A.action, _A.request_id, _A.start_time).where(_OF_SERVER, _A.finish_time.is_(None))
_CLOSE = (
    sa.update(instance_actions)
    .where(_A.id == sa.bindparam("b_id"))
    .values(finish_time=_A.start_time, message=sa.bindparam("b_message"))
)
_CLOSE_EVENTS = (
    sa.update(instance_actions_events)
    .where(_E.action_id == sa.bindparam("b_id"), _E.finish_time.is_(None))
    .values(finish_time=_E.start_time, result="Success")
)


ActionKey = tuple[str, str, str]
"""A server, the name of its instance action, and the request id."""


class WorkflowProgress(NamedTuple):
    """A journal entry. log: None if the workflow has ended."""

    id: str
    subject: str
    name: str
    epoch: int
    step: int
    log: str | None
    context: str


class OpenAction(NamedTuple):
    """An instance action that has not ended."""

    id: int
    action: str
    request_id: str
    start_time: datetime


def get_workflows(connection: Connection, ids: Sequence[str]) -> dict[str, WorkflowProgress]:
    """Return the journal entries with these ids, by id."""
    rows = (row for chunk in split_chunks(ids) for row in connection.execute(_BY_ID, {"b_ids": chunk}))
    return {row[0]: WorkflowProgress(*row) for row in rows}


def list_unfinished(connection: Connection, servers: Sequence[str]) -> list[WorkflowProgress]:
    """Return the unfinished workflows of these servers."""
    chunks = split_chunks(servers)
    return [WorkflowProgress(*row) for chunk in chunks for row in connection.execute(_OF_SERVERS, {"b_ids": chunk})]


def list_before_epoch(connection: Connection, epoch: int, time: datetime) -> list[WorkflowProgress]:
    """Return the unfinished workflows from before a time that have a lower epoch."""
    return [
        WorkflowProgress(*row) for row in connection.execute(_OF_EARLIER_EPOCHS, {"b_epoch": epoch, "b_time": time})
    ]


def disown(connection: Connection, workflow: str, epoch: int) -> bool:
    """Take a workflow from its conductor, and raise its epoch. Returns False if that is high enough already."""
    return connection.execute(_DISOWN, {"b_id": workflow, "b_epoch": epoch, "b_new_epoch": epoch}).rowcount == 1


def find_actions(connection: Connection, keys: Sequence[ActionKey]) -> dict[ActionKey, datetime]:
    """Return the start of each of these instance actions that exists."""
    found: dict[ActionKey, datetime] = {}
    for start in range(0, len(keys), 250):
        servers, _, requests = zip(*keys[start : start + 250], strict=True)
        rows = connection.execute(_ACTIONS, {"b_ids": list(servers), "b_requests": list(requests)})
        found |= {(row[0], row[1], row[2]): row[3] for row in rows}
    return {key: found[key] for key in keys if key in found}


def has_moved_on(connection: Connection, server: str, time: datetime) -> bool:
    """Return whether a workflow of a server has ended after a time. One that began later counts if it has succeeded."""
    return connection.execute(_ENDED_LATER, {"b_server": server, "b_time": time}).first() is not None


def has_later_request(connection: Connection, server: str, time: datetime) -> bool:
    """Return whether a workflow of a server has succeeded that was requested after a time."""
    return connection.execute(_BEGUN_LATER, {"b_server": server, "b_time": time}).first() is not None


def list_open_actions(connection: Connection, server: str) -> list[OpenAction]:
    """Return the instance actions of a server that have not ended."""
    return [OpenAction(*row) for row in connection.execute(_OPEN_ACTIONS, {"b_server": server})]


def close_action(connection: Connection, action: int, *, failed: bool) -> None:
    """End an instance action at the time of its start, because no workflow of this database has carried it out."""
    connection.execute(_CLOSE, {"b_id": action, "b_message": "Error" if failed else None})
    connection.execute(_CLOSE_EVENTS, {"b_id": action})
