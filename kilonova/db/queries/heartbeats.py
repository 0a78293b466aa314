"""Stores the heartbeats of compute agents, which also show whether the database has lost commits."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.cell_schema import agents
from kilonova.db.queries import restores
from kilonova.db.queries.hosts import AgentSuperseded
from kilonova.sql.engine import Database

_NUMBER = sa.bindparam("number", type_=sa.BigInteger)
_RENEW = (
    agents.update()
    .where(agents.c.id == sa.bindparam("agent"), agents.c.epoch <= sa.bindparam("seen"))
    .values(last_seen_up=sa.bindparam("now"), epoch=sa.bindparam("seen"), report_count=agents.c.report_count + 1)
    .values(beat=sa.case((agents.c.beat > _NUMBER, agents.c.beat), else_=_NUMBER))
)
_HEARTBEAT = _RENEW.where(
    agents.c.epoch == sa.bindparam("seen"), agents.c.beat >= sa.bindparam("stored"), agents.c.unchecked == sa.false()
)
_AGENT = sa.select(agents).where(agents.c.id == sa.bindparam("agent"))


@dataclass(frozen=True, slots=True)
class HeartbeatResult:
    """The result of recording a compute agent's heartbeat.

    known: the agent is registered.
    restarted: the heartbeat comes from a new process of the agent (it has a new epoch).
    unchecked: the records have yet to catch up with the agent; see `restores`.
    behind: this heartbeat has shown that the database has lost commits.
    """

    known: bool
    restarted: bool = False
    unchecked: bool = False
    behind: bool = False


def record_heartbeat(
    db: Database, agent: str, epoch: int, number: int = 0, stored: int = 0, *, knows_more: bool = False
) -> HeartbeatResult:
    """Record a compute agent's heartbeat, and flag a restore if it shows one.

    epoch: identifies the agent's process, and grows with each restart.
    number, stored: see `AgentHeartbeat`.
    knows_more: the agent has run a command that the database lacks.

    Raises AgentSuperseded if a newer process uses the same agent id.
    """
    values = {"agent": agent, "seen": epoch, "now": clock.utcnow(), "number": number}
    with db.write() as connection:
        if not knows_more and connection.execute(_HEARTBEAT, values | {"stored": stored}).rowcount:
            return HeartbeatResult(True)
        before = connection.execute(_AGENT, {"agent": agent}).first()
    if before is None:
        return HeartbeatResult(False)
    if before.epoch > epoch:
        raise AgentSuperseded(agent=agent, epoch=before.epoch)
    is_behind = (knows_more or before.beat < stored) and not before.unchecked
    is_new = before.report_count == 0  # the host may have been Nova's, or in another cloud
    with db.write() as connection:  # all rows first, or two agents that reveal a restore would deadlock
        if is_behind:
            restores.mark_unchecked(connection, agent) if is_new else restores.flag_restore(connection)
        connection.execute(_RENEW, values)
    return HeartbeatResult(True, before.epoch < epoch, is_behind or bool(before.unchecked), is_behind and not is_new)
