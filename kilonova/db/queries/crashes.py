"""Queries of the servers whose guest has crashed. Each crash is an instance action."""

from __future__ import annotations

from datetime import datetime
from typing import Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import states
from kilonova.db.cell_schema import instance_actions, instances
from kilonova.sql.connection import Connection

ACTION: Final = "crash"

_I, _A = instances.c, instance_actions.c
_IS_DOWN = (_I.power_state == states.CRASHED, _I.task_state.is_(None), _I.deleted == sa.false())
_OF_SERVER = (_A.instance_uuid == _I.uuid, _A.action == ACTION)
_TIME, _MESSAGE = (
    sa.select(column).where(*_OF_SERVER).order_by(_A.id.desc()).limit(1).scalar_subquery()
    for column in (_A.created_at, _A.message)
)
_DOWN = (
    sa.select(_I.uuid, _I.display_name, _I.host, _TIME, _MESSAGE)
    .where(*_IS_DOWN)
    .order_by(_I.id)
    .limit(sa.bindparam("b_limit", type_=sa.Integer))
)
_COUNT_DOWN = sa.select(sa.func.count()).select_from(instances).where(*_IS_DOWN)
_SINCE = sa.bindparam("b_since", type_=_A.created_at.type)
_COUNT_SINCE = (  # a crash updates its server, so only the actions of recently changed servers are read
    sa.select(sa.func.count())
    .select_from(instances)
    .where(_I.updated_at >= _SINCE, sa.exists().where(*_OF_SERVER, _A.created_at >= _SINCE))
)


class CrashedServer(NamedTuple):
    """A server that is off since a crash. time, message: those of its action, if it has one."""

    id: str
    name: str
    host: str | None
    time: datetime | None
    message: str | None


def list_down(connection: Connection, limit: int) -> list[CrashedServer]:
    """Return up to `limit` servers whose guest has crashed, and that nobody has started or stopped since."""
    return list(map(CrashedServer._make, connection.execute(_DOWN, {"b_limit": limit})))


def count_down(connection: Connection) -> int:
    """Return the number of the servers that `list_down` describes."""
    return int(connection.execute(_COUNT_DOWN).scalar_one())


def count_since(connection: Connection, since: datetime) -> int:
    """Return the number of servers whose guest has crashed since a time, whether or not they run again."""
    return int(connection.execute(_COUNT_SINCE, {"b_since": since}).scalar_one())
