"""Queries that tell whether a cell's database can be trusted to be as new as its hosts.

After a start, the agents that were up are its witnesses: the database counts as current once most of them have sent a
heartbeat that agrees with it. A heartbeat that disagrees shows a restore, or lost commits. Every agent is then
unchecked until the records have caught up with its hosts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.core import clock, liveness
from kilonova.core.data_classes import dataclass
from kilonova.db.cell_schema import agents, services
from kilonova.db.queries.agent_liveness import AGENT_UP_AT
from kilonova.sql.connection import Connection

_A, _S = agents.c, services.c
_IS_PROCESS = _A.epoch > 0  # unlike the placeholder of `assign_to_offline_agent`
_THIS = _A.id == sa.bindparam("b_agent")
_SUMMARY = sa.select(sa.func.max(_A.restored_at), sa.func.count(sa.case((_A.unchecked, 1))))
_AGENTS = sa.select(_A.id, _A.beat, _A.last_seen_up, AGENT_UP_AT, _A.report_count, _A.witness_count).where(_IS_PROCESS)
_HOSTS = (
    sa.select(_S.host, _S.forced_down, _A.id, _A.unchecked, _A.restored_at, _A.beat, AGENT_UP_AT.label("up_at"))
    .add_columns(_A.last_seen_up, _A.witness_count, (_A.report_count > _A.witness_count).label("heard"))
    .join_from(services, agents, _A.id == _S.agent)
    .where(_S.deleted == sa.false(), _IS_PROCESS)
    .order_by(_S.host)
)
_SET_WITNESS = agents.update().where(_THIS).values(witness_count=_A.report_count)
_CLEAR_WITNESS = agents.update().where(_THIS).values(witness_count=None)
_FLAG = agents.update().where(_IS_PROCESS).values(unchecked=True, restored_at=sa.bindparam("b_now"))
_UNCHECK = agents.update().where(_THIS).values(unchecked=True)
_CHECK = agents.update().where(_THIS).values(unchecked=False)
_CHECK_AFTER = _CHECK.where(_A.restored_at == sa.bindparam("b_restored_at"))
_CHECK_NEW = _CHECK.where(_A.restored_at.is_(None))


class UncheckedAgent(NamedTuple):
    """An agent that is up, and whose hosts have yet to be compared with the records.

    restored_at: None if only this agent is in doubt, because it has worked with another database.
    saves_records: false for releases before 0.4.0.
    """

    id: str
    hosts: tuple[str, ...]
    restored_at: datetime | None
    saves_records: bool


@dataclass(frozen=True, slots=True)
class Doubt:
    """The reasons not to act on a cell's records. It is false if there are none.

    restored_at: when the last restore was noticed, if ever.
    pending: the agents with which the records can catch up now.
    unchecked: the hosts that have not been compared since the restore, except those that are off.
    unheard: the hosts of the witnesses that are silent, unless most witnesses have been heard.
    """

    restored_at: datetime | None = None
    pending: tuple[UncheckedAgent, ...] = ()
    unchecked: tuple[str, ...] = ()
    unheard: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.unchecked or self.unheard)

    @property
    def hosts(self) -> tuple[str, ...]:
        """The hosts from which evidence is missing."""
        return tuple(dict.fromkeys((*self.unchecked, *self.unheard)))


def read(connection: Connection, down_time: float, *, witnesses: bool = False) -> Doubt:
    """Return the doubt about a cell. witnesses: also ask whether they have been heard since the last start."""
    restored_at, count = connection.execute(_SUMMARY).one()
    if not (count or witnesses):
        return Doubt(restored_at)
    rows, now = connection.execute(_HOSTS).all(), clock.utcnow()
    unchecked = [(row, liveness.is_up(row.up_at, now, down_time)) for row in rows if row.unchecked]
    pending = defaultdict[UncheckedAgent, list[str]](list)
    for row, is_alive in unchecked:
        # Without a heartbeat since the restore, it is unknown whether the agent has been upgraded since the backup.
        if is_alive and (row.beat or row.restored_at is None or row.last_seen_up >= row.restored_at):
            pending[UncheckedAgent(row.id, (), row.restored_at, row.beat > 0)].append(row.host)
    return Doubt(
        restored_at,
        tuple(agent._replace(hosts=tuple(hosts)) for agent, hosts in pending.items()),
        tuple(row.host for row, is_alive in unchecked if is_alive or not row.forced_down),
        _list_unheard(rows) if witnesses else (),
    )


def _list_unheard(rows: Sequence[sa.Row[tuple[object, ...]]]) -> tuple[str, ...]:
    heard = {row.id for row in rows if row.heard}
    silent = [row for row in rows if row.witness_count is not None and not (row.heard or row.forced_down)]
    return () if len(heard) > len({row.id for row in silent}) else tuple(row.host for row in silent)


def call_witnesses(connection: Connection, down_time: float) -> list[str]:
    """Make the agents witnesses that were up at the cell's last heartbeat. Returns those that save records.

    If too few witnesses of an earlier start were heard, they all remain witnesses.
    """
    rows = connection.execute(_AGENTS).all()
    if not rows:
        return []
    is_open = bool(_list_unheard(connection.execute(_HOSTS).all()))
    since = max(row.last_seen_up for row in rows) - timedelta(seconds=down_time)
    called = {row.id for row in rows if row.last_seen_up >= since or (is_open and row.witness_count is not None)}
    connection.execute(_SET_WITNESS, [{"b_agent": agent} for agent in sorted(called)])
    if others := [{"b_agent": row.id} for row in rows if row.id not in called and row.witness_count is not None]:
        connection.execute(_CLEAR_WITNESS, others)
    return [row.id for row in rows if row.id in called and row.beat]


def list_recording_agents(connection: Connection, down_time: float) -> list[str]:
    """Return the agents that are up, and save records."""
    now = clock.utcnow()
    return [row.id for row in connection.execute(_AGENTS) if row.beat and liveness.is_up(row[3], now, down_time)]


def flag_restore(connection: Connection) -> None:
    """Store that the database has lost commits, so that every agent must be checked."""
    connection.execute(_FLAG, {"b_now": clock.utcnow()})


def mark_unchecked(connection: Connection, agent: str) -> None:
    """Store that one agent must be checked."""
    connection.execute(_UNCHECK, {"b_agent": agent})


def get_restore_time(connection: Connection) -> datetime | None:
    """Return when the last restore was noticed, if ever."""
    restored_at: datetime | None = connection.execute(_SUMMARY).one()[0]
    return restored_at


def mark_checked(connection: Connection, agent: UncheckedAgent) -> None:
    """Store that the records have caught up with an agent, unless another restore was noticed meanwhile."""
    if agent.restored_at is None:
        connection.execute(_CHECK_NEW, {"b_agent": agent.id})
    else:
        connection.execute(_CHECK_AFTER, {"b_agent": agent.id, "b_restored_at": agent.restored_at})
