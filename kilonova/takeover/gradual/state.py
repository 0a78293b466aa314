"""The tables in the API database through which fronts, the follower and the commands agree.

`kilonova handover start` creates them. They have no Alembic revision, because other clouds do not use them.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from kilonova.sql.types import BigId, Json, Timestamp, Uuid, new_metadata
from kilonova.takeover.rows import EPOCH

_metadata = new_metadata()
handovers = sa.Table(
    "nova_handovers",
    _metadata,
    sa.Column("host", sa.String(255), primary_key=True),
    sa.Column("side", sa.String(16), nullable=False),
    sa.Column("saved", Json, nullable=False),
)
leases = sa.Table(
    "nova_leases",
    _metadata,
    sa.Column("name", sa.String(16), primary_key=True),
    sa.Column("holder", sa.String(255), nullable=False),
    sa.Column("expires_at", Timestamp, nullable=False),
    sa.Column("saved", Json, nullable=False),
)
requests = sa.Table(
    "nova_requests",
    _metadata,
    sa.Column("id", Uuid, primary_key=True),
    sa.Column("server", Uuid),
    sa.Column("is_open", sa.Boolean, nullable=False),
    sa.Column("expires_at", Timestamp, nullable=False),
    sa.Column("turn", sa.String(300)),
    sa.Column("project_id", sa.String(255)),
    sa.Column("user_id", sa.String(255)),
    *(sa.Column(name, sa.BigInteger) for name in ("instances", "cores", "ram")),
)
events = sa.Table(
    "nova_events",
    _metadata,
    sa.Column("id", BigId, primary_key=True, autoincrement=True),
    sa.Column("event", Json, nullable=False),
)

HOSTLESS: Final = ""
EVERYTHING: Final = "*"
"""In place of a host: the servers that have none, and all that is left at the end of the takeover."""

FOLLOWER: Final = "follower"
COMMAND: Final = "command"
"""The names of the leases."""

_H, _L = handovers.c, leases.c
_HANDOVERS = handovers.select().order_by(_H.host)
_INSERT_HANDOVER, _DELETE_HANDOVER = handovers.insert(), handovers.delete().where(_H.host == sa.bindparam("b_host"))
_IS_NAMED = _L.name == sa.bindparam("b_name")
_LEASE = sa.select(_L.holder, _L.expires_at, _L.saved).where(_IS_NAMED)
_TAKE = leases.update().where(
    _IS_NAMED, (_L.holder == sa.bindparam("b_holder")) | (_L.expires_at < sa.bindparam("b_now"))
)
_INSERT_LEASE, _DELETE_LEASES = leases.insert(), leases.delete()


class Handover(NamedTuple):
    """A change of a host's owner that has begun and not ended. Its servers refuse changes.

    side: the new one.
    saved: what a repeated command must know.
    """

    host: str
    side: str
    saved: dict[str, Any]


class Lease(NamedTuple):
    """The right of one process to do a job. saved: what it leaves to its successor."""

    holder: str
    expires_at: datetime
    saved: dict[str, Any]


def prepare(api: Database, copied_at: datetime) -> None:
    """Create the tables and the leases. copied_at: the copy has Nova's changes until then."""
    migrate.create_missing(api, _metadata)
    free = {"holder": "", "expires_at": EPOCH}
    with api.write() as connection:
        connection.execute(_DELETE_LEASES)
        for name, saved in ((FOLLOWER, {"copied_at": copied_at.isoformat()}), (COMMAND, {})):
            connection.execute(_INSERT_LEASE, free | {"name": name, "saved": saved})


def list_handovers(api: Database) -> dict[str, Handover]:
    """Return the handovers by the name of their host in lower case, because Nova ignores the case."""
    with api.read() as connection:
        return {row.host.lower(): Handover(*row) for row in connection.execute(_HANDOVERS)}


def store_handover(api: Database, handover: Handover) -> None:
    """Begin or change a handover."""
    with api.write() as connection:
        connection.execute(_DELETE_HANDOVER, {"b_host": handover.host})
        connection.execute(_INSERT_HANDOVER, handover._asdict())


def delete_handover(api: Database, host: str) -> None:
    """End a handover."""
    with api.write() as connection:
        connection.execute(_DELETE_HANDOVER, {"b_host": host})


def get_lease(api: Database, name: str) -> Lease:
    """Return a lease, which may have expired."""
    with api.read() as connection:
        return Lease(*connection.execute(_LEASE, {"b_name": name}).one())


def take_lease(api: Database, name: str, holder: str, seconds: float, saved: dict[str, Any] | None = None) -> bool:
    """Take or renew a lease, unless another holder has it. With negative `seconds`, give it up."""
    values = {"holder": holder, "expires_at": clock.after(seconds)} | ({} if saved is None else {"saved": saved})
    with api.write() as connection:
        where = {"b_name": name, "b_holder": holder, "b_now": clock.utcnow()}
        return connection.execute(_TAKE, where | values).rowcount == 1
