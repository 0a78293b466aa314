"""Queries of the `services` table.

A nova-compute service is alive if its agent is. Other services send their own heartbeats.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from kilonova import __version__
from kilonova.core import clock, host_faults, ids, liveness
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound
from kilonova.db.cell_schema import agents, services
from kilonova.db.queries.agent_liveness import SERVICE_UP_AT
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_INSERT_OWN = services.insert()


class ServiceNotFound(NotFound):
    code, message = "service_not_found", "Service {service} could not be found."


@dataclass(frozen=True, slots=True)
class Service:
    """A service record, as in the os-services API.

    last_seen_up: the last heartbeat (of its agent, if it has one).
    up_at: the same, or a later time at which it was presumed up during a broker outage.
    updated_at: the last heartbeat or change.
    fault: the one of `core.host_faults` that its agent has last reported, if any.
    owner: see `core.owners`.
    """

    id: int
    uuid: str
    host: str
    binary: str
    topic: str
    agent: str | None
    disabled: bool
    disabled_reason: str | None
    forced_down: bool
    version: int
    report_count: int
    last_seen_up: datetime | None
    up_at: datetime | None
    created_at: datetime
    updated_at: datetime | None
    fault: str | None = None
    owner: str | None = None

    def is_up(self, now: datetime, down_time: float) -> bool:
        """Return whether the service is up. down_time: heartbeat timeout in seconds."""
        return liveness.is_up(self.up_at, now, down_time, forced_down=self.forced_down)


_SEEN = sa.func.coalesce(agents.c.last_seen_up, services.c.last_seen_up)
_SELECT = (
    sa.select(
        services.c.id,
        services.c.uuid,
        services.c.host,
        services.c.binary,
        services.c.topic,
        services.c.agent,
        services.c.disabled,
        services.c.disabled_reason,
        services.c.forced_down,
        services.c.version,
        sa.func.coalesce(agents.c.report_count, services.c.report_count).label("report_count"),
        sa.type_coerce(_SEEN, services.c.last_seen_up.type).label("last_seen_up"),
        SERVICE_UP_AT.label("up_at"),
        services.c.created_at,
        services.c.updated_at,
        services.c.fault,
        services.c.owner,
    )
    .select_from(services.outerjoin(agents, agents.c.id == services.c.agent))
    .where(services.c.deleted.is_(False))
    .order_by(services.c.id)
)
_HOST = services.c.host == sa.bindparam("host")
_BINARY = services.c.binary == sa.bindparam("binary")
_LISTS = {
    (False, False): _SELECT,
    (True, False): _SELECT.where(_HOST),
    (False, True): _SELECT.where(_BINARY),
    (True, True): _SELECT.where(_HOST, _BINARY),
}
_BY_UUID = _SELECT.where(services.c.uuid == sa.bindparam("key"))
_BY_ID = _SELECT.where(services.c.id == sa.bindparam("key"))
_OF_HOSTS = _SELECT.where(services.c.host.in_(sa.bindparam("hosts", expanding=True)), _BINARY)


def list_services(connection: Connection, *, host: str | None = None, binary: str | None = None) -> list[Service]:
    """Return the services ordered by id, optionally filtered by host and binary."""
    statement = _LISTS[(host is not None, binary is not None)]
    values = {name: value for name, value in (("host", host), ("binary", binary)) if value is not None}
    return [_from_row(row) for row in connection.execute(statement, values)]


def get_by_host(connection: Connection, hosts: Sequence[str], binary: str = "nova-compute") -> dict[str, Service]:
    """Return the services of a binary on these hosts, by host."""
    rows = connection.execute(_OF_HOSTS, {"hosts": list(hosts), "binary": binary})
    return {row.host: _from_row(row) for row in rows}


def get_service(connection: Connection, key: str | int) -> Service | None:
    """Return a service by uuid (str) or id (int), or None."""
    row = connection.execute(_BY_ID if isinstance(key, int) else _BY_UUID, {"key": key}).first()
    return None if row is None else _from_row(row)


def require_service(connection: Connection, key: str | int) -> Service:
    """Return a service by uuid (str) or id (int). Raises ServiceNotFound."""
    service = get_service(connection, key)
    if service is None:
        raise ServiceNotFound(service=key)
    return service


def find_service(connection: Connection, host: str, binary: str) -> Service:
    """Return the service of a binary on a host. Raises ServiceNotFound."""
    row = connection.execute(_LISTS[(True, True)], {"host": host, "binary": binary}).first()
    if row is None:
        raise ServiceNotFound(service=f"{binary} on {host}")
    return _from_row(row)


def _from_row(row: Any) -> Service:
    values = dict(row._mapping)
    times = [moment for moment in (values["last_seen_up"], values["updated_at"]) if moment is not None]
    values["updated_at"] = max(times, default=None)
    return Service(**values)


# -- changes

_ENABLE = (
    services.update()
    .where(services.c.id == sa.bindparam("row"), services.c.deleted.is_(False))
    .values(disabled=sa.bindparam("off"), disabled_reason=sa.bindparam("reason"))
)
_FAULT = sa.select(services.c.fault).where(services.c.id == sa.bindparam("row"))
_FORCE = (
    services.update()
    .where(services.c.id == sa.bindparam("row"), services.c.deleted.is_(False))
    .values(forced_down=sa.bindparam("down"))
)
_CLEAR_DELETED = services.delete().where(_HOST, _BINARY, services.c.deleted.is_(True))
_DELETE = (
    services.update()
    .where(services.c.id == sa.bindparam("row"), services.c.deleted.is_(False))
    .values(deleted=True, agent=None)
)


def set_disabled(connection: Connection, service: int, *, disabled: bool, reason: str | None = None) -> None:
    """Disable or enable a service. Raises ServiceNotFound.

    Enabling clears the operator's reason. A host with a fault stays disabled for that fault, until it ends.
    """
    values = {"row": service, "off": disabled, "reason": reason if disabled else None}
    _check_updated(connection.execute(_ENABLE, values).rowcount, service)
    if not disabled and (fault := connection.execute(_FAULT, {"row": service}).scalar()):
        connection.execute(_ENABLE, values | {"off": True, "reason": host_faults.to_disabled_reason(fault)})


def set_forced_down(connection: Connection, service: int, *, forced_down: bool) -> None:
    """Set or clear a service's `forced_down` flag, which overrides its heartbeats. Raises ServiceNotFound."""
    _check_updated(connection.execute(_FORCE, {"row": service, "down": forced_down}).rowcount, service)


def delete_service(connection: Connection, service: Service) -> None:
    """Mark a service as deleted. Only the latest deleted row of a host and binary is kept. Raises ServiceNotFound."""
    connection.execute(_CLEAR_DELETED, {"host": service.host, "binary": service.binary})
    _check_updated(connection.execute(_DELETE, {"row": service.id}).rowcount, service.id)


def _check_updated(rows: int, service: int) -> None:
    if not rows:
        raise ServiceNotFound(service=service)


# -- services without an agent: this process's own rows

_OWN_HEARTBEAT = (
    services.update()
    .where(services.c.id.in_(sa.bindparam("rows", expanding=True)), services.c.deleted.is_(False))
    .values(last_seen_up=sa.bindparam("now"), report_count=services.c.report_count + 1)
)
_OWN_START = (
    services.update()
    .where(services.c.id == sa.bindparam("row"))
    .values(last_seen_up=sa.bindparam("now"), version=sa.bindparam("release"), kilonova_release=__version__)
)


def register_own(db: Database, host: str, binaries: Mapping[str, str], version: int) -> tuple[int, ...]:
    """Insert or update the services of this process. binaries: topic by binary. Returns their ids."""
    for attempt in (1, 2):
        try:
            with db.write() as connection:
                return tuple(
                    _upsert_own(connection, host, binary, topic, version) for binary, topic in binaries.items()
                )
        except sa.exc.IntegrityError:  # another process on the same host has inserted the row
            if attempt == 2:
                raise
    raise AssertionError("the second attempt returns or raises")


def _upsert_own(connection: Connection, host: str, binary: str, topic: str, version: int) -> int:
    now = clock.utcnow()
    row = connection.execute(_LISTS[(True, True)], {"host": host, "binary": binary}).first()
    if row is not None:
        connection.execute(_OWN_START, {"row": row.id, "now": now, "release": version})
        return int(row.id)
    values = {
        "uuid": ids.new_uuid(),
        "host": host,
        "binary": binary,
        "topic": topic,
        "version": version,
        "last_seen_up": now,
        "kilonova_release": __version__,
    }
    key = connection.execute(_INSERT_OWN, values).inserted_primary_key
    return int(key[0]) if key is not None else find_service(connection, host, binary).id


def record_heartbeat(db: Database, rows: Iterable[int]) -> int:
    """Record a heartbeat of these services. Returns the number of rows that still exist."""
    with db.write() as connection:
        return connection.execute(_OWN_HEARTBEAT, {"rows": list(rows), "now": clock.utcnow()}).rowcount
