"""Queries of host recoveries, and of the heartbeats from which conductors detect failed hosts."""

from __future__ import annotations

from datetime import datetime
from functools import cache
from typing import Any, Final, NamedTuple

import msgspec
import sqlalchemy as sa

from kilonova.db.cell_schema import agents, compute_nodes, host_recoveries, instances, services
from kilonova.db.queries.agent_liveness import AGENT_UP_AT
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

PENDING: Final = ("suspected", "responding", "reported", "held", "fencing", "unfenced")
"""The statuses of a recovery whose host is not known to be off."""
EVACUATING: Final = "evacuating"
INCOMPLETE: Final = "incomplete"
"""The status of a recovery that has left protected servers behind. It lasts until none of them is down."""
OPEN: Final = (*PENDING, EVACUATING)
ENDED: Final = ("done", INCOMPLETE, "cancelled", "returned")
_KEPT_PER_HOST: Final = 20


class Event(msgspec.Struct, frozen=True):
    """A change of a recovery's status, with its reason. user_id: the operator who ordered it, if any."""

    time: datetime
    status: str
    reason: str
    user_id: str | None = None


class Recovery(msgspec.Struct, frozen=True):
    """The handling of one period in which a host has sent no heartbeats, or of an order to fence it.

    last_heartbeat, agent_epoch: the time of the last one, and the agent's process that sent it.
    batch: the uuid of the batch of evacuations, once the host is off.
    owner: identifies the running attempt to check and fence the host, if any.
    attempted_at: when that attempt last renewed its lease, or when the last one ended.
    responds: whether the host responded to the last check; None without a check, or if the fault may lie elsewhere.
    ordered: an operator has ordered the fencing because of the host's fault, so heartbeats do not end the recovery.
    """

    uuid: str
    host: str
    last_heartbeat: datetime
    agent_epoch: int
    status: str
    events: tuple[Event, ...]
    batch: str | None = None
    owner: str | None = None
    attempted_at: datetime | None = None
    responds: bool | None = None
    ordered: bool = False


class Heartbeat(NamedTuple):
    """The last heartbeat of a host's agent. up_at: the same time, or a later one during a broker outage."""

    host: str
    time: datetime
    epoch: int
    up_at: datetime
    address: str | None


_R = host_recoveries.c
_IS_COMPUTE = (services.c.binary == COMPUTE, services.c.deleted.is_(False))
_WITH_AGENT = services.join(agents, agents.c.id == services.c.agent)
_HEARTBEATS = (
    sa.select(services.c.host, agents.c.last_seen_up, agents.c.epoch, AGENT_UP_AT, compute_nodes.c.host_ip)
    .select_from(_WITH_AGENT.outerjoin(compute_nodes, compute_nodes.c.host == services.c.host))
    .where(*_IS_COMPUTE, services.c.owner.is_(None))
    .order_by(services.c.id)
)
_AGENT_OF_HOST = sa.select(services.c.agent).where(services.c.host == sa.bindparam("b_host"), *_IS_COMPUTE)
_LOCK_AGENT = (
    sa.select(agents.c.last_seen_up, agents.c.epoch)
    .where(agents.c.id == _AGENT_OF_HOST.scalar_subquery())
    .with_for_update()
)
_FAULT = sa.select(services.c.fault).where(services.c.host == sa.bindparam("b_host"), *_IS_COMPUTE)
_COLUMNS = sa.select(*(_R[name] for name in Recovery.__struct_fields__))
_THIS, _OF_HOST = _R.uuid == sa.bindparam("b_uuid"), _R.host == sa.bindparam("b_host")
_LOCKED = _COLUMNS.where(_THIS).with_for_update()
_LATEST = _COLUMNS.where(_OF_HOST).order_by(_R.id.desc()).limit(1)
_LATEST_OF_EACH = _COLUMNS.where(_R.id.in_(sa.select(sa.func.max(_R.id)).group_by(_R.host))).order_by(_R.id)
_IS_STILL_SILENT = (
    sa.select(services.c.id)
    .select_from(_WITH_AGENT)
    .where(services.c.host == _R.host, agents.c.last_seen_up == _R.last_heartbeat, *_IS_COMPUTE)
    .exists()
)
_CURRENT = _COLUMNS.where(sa.or_(_R.status.in_((*OPEN, INCOMPLETE)), _IS_STILL_SILENT)).order_by(_R.id)
_NEWEST_DROPPED = sa.select(_R.id).where(_OF_HOST).order_by(_R.id.desc()).offset(_KEPT_PER_HOST).limit(1)
_DROP_OLD = sa.delete(host_recoveries).where(_OF_HOST, _R.id <= sa.bindparam("b_id"), _R.status.in_(ENDED))
_INSERT = sa.insert(host_recoveries)
_EVACUATING_HOSTS = sa.select(_R.host).where(_R.status == EVACUATING)
_LOCK_EVACUATING = _EVACUATING_HOSTS.order_by(_R.id).with_for_update()
_FENCED_GUESTS = (
    sa.select(instances.c.uuid, instances.c.host)
    .select_from(
        host_recoveries.join(services, services.c.host == _R.host).join(instances, instances.c.host == _R.host)
    )
    .where(_R.status == EVACUATING, services.c.agent == sa.bindparam("b_agent"), instances.c.deleted == sa.false())
    .where(*_IS_COMPUTE)
)
_decode = msgspec.json.Decoder(tuple[Event, ...]).decode


def _from_row(row: Any) -> Recovery:
    fields: dict[str, Any] = {**row._mapping, "events": _decode(row.events)}
    return Recovery(**fields)


def _encode(values: dict[str, Any]) -> dict[str, Any]:
    return values | ({"events": msgspec.json.encode(values["events"]).decode()} if "events" in values else {})


def list_heartbeats(connection: Connection) -> list[Heartbeat]:
    """Return the last heartbeat of each compute host that has an agent."""
    return [Heartbeat(*row) for row in connection.execute(_HEARTBEATS)]


def lock_agent(connection: Connection, host: str) -> tuple[datetime, int] | None:
    """Return the time and epoch of a host's last heartbeat, and delay further ones until the commit."""
    row = connection.execute(_LOCK_AGENT, {"b_host": host}).first()
    return None if row is None else (row[0], row[1])


def get_fault(connection: Connection, host: str) -> str | None:
    """Return the fault that a host's agent has last reported, if any."""
    fault: str | None = connection.execute(_FAULT, {"b_host": host}).scalar()
    return fault


def insert(database: Database, recovery: Recovery) -> bool:
    """Insert a recovery, and prune the host's oldest ones. Returns False if another conductor was faster."""
    try:
        with database.write() as connection:
            add(connection, recovery)
    except sa.exc.IntegrityError:
        return False
    return True


def add(connection: Connection, recovery: Recovery) -> None:
    """Do the same as `insert` in the caller's transaction. Raises IntegrityError."""
    host = {"b_host": recovery.host}
    connection.execute(_INSERT, _encode(msgspec.structs.asdict(recovery)))
    if (old := connection.execute(_NEWEST_DROPPED, host).first()) is not None:
        connection.execute(_DROP_OLD, host | {"b_id": old.id})


def lock(connection: Connection, uuid: str) -> Recovery | None:
    """Return a recovery, and lock its row until the commit."""
    row = connection.execute(_LOCKED, {"b_uuid": uuid}).first()
    return None if row is None else _from_row(row)


def lock_evacuating(connection: Connection) -> None:
    """Lock the recoveries of all hosts that are being evacuated, until the commit."""
    connection.execute(_LOCK_EVACUATING).all()


def find_latest(connection: Connection, host: str) -> Recovery | None:
    """Return a host's latest recovery."""
    row = connection.execute(_LATEST, {"b_host": host}).first()
    return None if row is None else _from_row(row)


def list_latest(connection: Connection) -> list[Recovery]:
    """Return the latest recovery of each host, oldest first."""
    return [_from_row(row) for row in connection.execute(_LATEST_OF_EACH)]


def list_current(connection: Connection) -> list[Recovery]:
    """Return the recoveries that are open or incomplete, or whose host has sent no heartbeat since."""
    return [_from_row(row) for row in connection.execute(_CURRENT)]


def list_evacuating_hosts(connection: Connection) -> set[str]:
    """Return the fenced hosts whose servers are being evacuated."""
    return set(connection.execute(_EVACUATING_HOSTS).scalars())


def list_fenced_guests(connection: Connection, agent: str) -> list[tuple[str, str]]:
    """Return (server, host) for the servers on those of an agent's hosts that are being evacuated after fencing."""
    return [(row[0], row[1]) for row in connection.execute(_FENCED_GUESTS, {"b_agent": agent})]


@cache
def _build_update(columns: tuple[str, ...]) -> sa.Update:
    statement = sa.update(host_recoveries).where(_THIS, _R.status == sa.bindparam("b_status"))
    return statement.values({name: sa.bindparam(f"v_{name}", type_=_R[name].type) for name in columns})


def update(connection: Connection, recovery: Recovery, **values: Any) -> Recovery:
    """Change a recovery that `lock` has returned, and return the result."""
    parameters = {f"v_{name}": value for name, value in _encode(values).items()}
    where = {"b_uuid": recovery.uuid, "b_status": recovery.status}
    changed = connection.execute(_build_update(tuple(sorted(values))), parameters | where).rowcount
    assert changed == 1, "the recovery was not locked"
    return msgspec.structs.replace(recovery, **values)
