"""The time from which an agent's `service_down_time` counts: its last heartbeat, or later after an outage."""

from __future__ import annotations

from datetime import datetime

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db.cell_schema import agents, services
from kilonova.sql.engine import Database
from kilonova.sql.types import Timestamp

_IS_PRESUMED_UP = agents.c.presumed_up_at > agents.c.last_seen_up
AGENT_UP_AT = sa.case((_IS_PRESUMED_UP, agents.c.presumed_up_at), else_=agents.c.last_seen_up)
SERVICE_UP_AT = sa.type_coerce(sa.func.coalesce(AGENT_UP_AT, services.c.last_seen_up), services.c.last_seen_up.type)
"""The same for a service, in a query that joins it to its agent, if it has one."""

_LATEST_HEARTBEAT = sa.select(sa.func.max(agents.c.last_seen_up))
_IS_UP = sa.bindparam("up_since", type_=Timestamp) <= AGENT_UP_AT
_COUNT_PRESUMED = sa.select(sa.func.count()).select_from(agents).where(_IS_PRESUMED_UP, _IS_UP)
_PRESUME_ALL = (
    agents.update()
    .where(_IS_UP, agents.c.last_seen_up >= sa.bindparam("seen_since"))
    .values(presumed_up_at=sa.bindparam("now"))
)
_PRESUME_AGAIN = _PRESUME_ALL.where(_IS_PRESUMED_UP)
_PRESUME_INTERRUPTED = _PRESUME_ALL.where(agents.c.last_seen_up <= sa.bindparam("seen_until"))


def get_latest_heartbeat(cell: Database) -> datetime | None:
    """Return the time of the latest heartbeat of any agent; None if the cell has no agents."""
    with cell.read() as connection:
        latest: datetime | None = connection.execute(_LATEST_HEARTBEAT).scalar()
    return latest


def count_presumed_up(cell: Database, down_time: float) -> int:
    """Return the number of agents that are up, but have sent no heartbeat since they were presumed to be."""
    with cell.read() as connection:
        return int(connection.execute(_COUNT_PRESUMED, {"up_since": clock.after(-down_time)}).scalar_one())


def presume_up(cell: Database, down_time: float, grace_period: float, *, only_again: bool = False) -> None:
    """Restart `down_time` for the agents that are up, and whose last heartbeat is within `grace_period` seconds.

    only_again: leave out the agents that have sent a heartbeat since they were last presumed up.
    """
    values = {"now": clock.utcnow(), "up_since": clock.after(-down_time), "seen_since": clock.after(-grace_period)}
    with cell.write() as connection:
        connection.execute(_PRESUME_AGAIN if only_again else _PRESUME_ALL, values)


def presume_up_after_outage(cell: Database, down_time: float, grace_period: float, began: float, by: float) -> None:
    """Restart `down_time` for the agents that were up when an outage of the database began, and are silent since.

    began, by: it began between so many seconds ago. An agent with a later heartbeat has not met it.
    """
    values = {"now": clock.utcnow(), "up_since": clock.after(-began - down_time), "seen_until": clock.after(-by)}
    with cell.write() as connection:
        connection.execute(_PRESUME_INTERRUPTED, values | {"seen_since": clock.after(-grace_period)})
