"""Queries of migration records: live and cold migrations, resizes and evacuations."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import datetime
from functools import cache
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db.cell_schema import instances, migrations, services
from kilonova.db.queries.actions import MAX_PER_SERVER
from kilonova.sql import paging
from kilonova.sql.connection import Connection

_M = migrations.c
_ORDER: Final = (("created_at", True), ("id", True), ("uuid", True))
_last_change = sa.func.coalesce(_M.updated_at, _M.created_at)

IN_PROGRESS: Final = ("queued", "preparing", "running", "post-migrating")
"""The statuses of live migrations that users can watch, complete or abort."""
UNCONFIRMED: Final = ("finished", "confirming", "reverting")
"""The statuses of resizes and cold migrations whose server has a guest on both the source and the destination."""
UNDER_WAY: Final = ("accepted", "pre-migrating", "migrating", "running (post-copy)", *IN_PROGRESS, *UNCONFIRMED)
"""The statuses of all migrations that have not ended. A "done" evacuation only awaits source cleanup."""
OF_DELETED_SERVER: Final = sa.exists().where(instances.c.uuid == _M.instance_uuid, instances.c.deleted == sa.true())
"""The condition for migrations whose server is deleted. The API ignores them, because Nova deletes them with it."""


class Migration(NamedTuple):
    """A migration. Amounts of memory and disk are in bytes, None if they are unknown."""

    id: int
    uuid: str
    instance_uuid: str
    migration_type: str
    status: str
    source_compute: str | None
    source_node: str | None
    dest_compute: str | None
    dest_node: str | None
    dest_host: str | None
    old_instance_type_id: int | None
    new_instance_type_id: int | None
    memory_total: int | None
    memory_processed: int | None
    memory_remaining: int | None
    disk_total: int | None
    disk_processed: int | None
    disk_remaining: int | None
    user_id: str | None
    project_id: str | None
    created_at: datetime
    updated_at: datetime | None
    revert: dict[str, Any] | None = None

    @property
    def watchable(self) -> bool:
        """Whether this is a live migration in progress, which the server migrations API shows."""
        return self.migration_type == "live-migration" and self.status in IN_PROGRESS

    @property
    def sort_key(self) -> tuple[datetime, int, str]:
        """The sort key for migration lists, which are in descending order."""
        return self.created_at, self.id, self.uuid


_COLUMNS = sa.select(*[_M[name] for name in Migration._fields])
_BY_UUID = _COLUMNS.where(_M.uuid == sa.bindparam("b_uuid"))
_LIVE = _COLUMNS.where(
    _M.instance_uuid == sa.bindparam("b_server"),
    _M.migration_type == "live-migration",
    _M.status.in_(IN_PROGRESS),
).order_by(_M.id)

_OF_SERVER = _COLUMNS.where(_M.instance_uuid == sa.bindparam("b_server"))
_HAS_EFFECT = sa.or_(_M.migration_type != "evacuation", _M.status.in_(("done", "completed")))
_MOVES = _OF_SERVER.where(_HAS_EFFECT).order_by(_M.id.desc())
_LAST_MOVE = _MOVES.limit(1)
_UNCONFIRMED = _OF_SERVER.where(_M.status.in_(UNCONFIRMED))
_CONFIRMABLE = _OF_SERVER.where(_M.status.in_(("confirmed", *UNCONFIRMED)))
_RESIZES = _OF_SERVER.where(_M.migration_type.in_(("resize", "migration"))).order_by(_M.id.desc()).limit(1)
_WITH_REMAINS = _OF_SERVER.where(_M.status.in_(("done", *UNCONFIRMED)))
_UNFINISHED = _COLUMNS.where(_M.status.in_(("done", *UNDER_WAY))).order_by(_M.id)
_EVACUATED = (
    sa.select(_M.instance_uuid, _M.source_compute)
    .join(services, services.c.host == _M.source_compute)
    .where(_M.status.in_(("pre-migrating", "done")), _M.migration_type == "evacuation")
    .where(services.c.agent == sa.bindparam("b_agent"), services.c.deleted == sa.false())
)
_ENDED = sa.and_(_M.instance_uuid == sa.bindparam("b_server"), _M.status.not_in(("done", *UNDER_WAY)))
_NEWEST_DROPPED = sa.select(_M.id).where(_ENDED).order_by(_M.id.desc()).offset(MAX_PER_SERVER).limit(1)
_DROP_OLD = sa.delete(migrations).where(_ENDED, _M.id <= sa.bindparam("b_id"))
_INSERT = sa.insert(migrations)
_DELETE = sa.delete(migrations).where(_M.uuid == sa.bindparam("b_uuid"))
_CONDITIONS: Final[dict[str, Callable[[Any], Any]]] = {
    "host": lambda value: sa.or_(_M.source_compute == value, _M.dest_compute == value),
    "changed_since": lambda value: _last_change >= value,
    "changed_before": lambda value: _last_change <= value,
}
"""The filters that are not a plain equality test on the column of the same name."""


def get(connection: Connection, uuid: str) -> Migration | None:
    """Return a migration, or None."""
    row = connection.execute(_BY_UUID, {"b_uuid": uuid}).first()
    return None if row is None else Migration(*row)


def list_live_in_progress(connection: Connection, server: str) -> list[Migration]:
    """Return the live migrations in progress of a server."""
    return [Migration(*row) for row in connection.execute(_LIVE, {"b_server": server})]


def find_unconfirmed(connection: Connection, server: str) -> Migration | None:
    """Return the resize or cold migration of a server that is neither confirmed nor reverted yet."""
    row = connection.execute(_UNCONFIRMED, {"b_server": server}).first()
    return None if row is None else Migration(*row)


def find_last_resize(connection: Connection, server: str) -> Migration | None:
    """Return a server's latest resize or cold migration, in any status."""
    row = connection.execute(_RESIZES, {"b_server": server}).first()
    return None if row is None else Migration(*row)


def find_revertible(connection: Connection, server: str, host: str) -> Migration | None:
    """Return the resize or cold migration that has taken a server to `host`, and has left its original on another.

    Its workflow may still be starting the copy.
    """
    row = find_last_resize(connection, server)
    is_open = row is not None and row.status in ("post-migrating", "finished", "reverting")
    return row if row is not None and is_open and row.source_compute != host else None


def list_for_server(connection: Connection, server: str) -> list[Migration]:
    """Return the migrations of a server, newest first, except evacuations that have not succeeded."""
    return [Migration(*row) for row in connection.execute(_MOVES, {"b_server": server})]


def find_last_move(connection: Connection, server: str) -> Migration | None:
    """Return the first result of `list_for_server`, or None."""
    row = connection.execute(_LAST_MOVE, {"b_server": server}).first()
    return None if row is None else Migration(*row)


def get_last_resize_source(connection: Connection, server: str) -> str | None:
    """Return the source host of a server's latest resize or cold migration that is or can be confirmed."""
    rows = connection.execute(_CONFIRMABLE, {"b_server": server}).all()
    return max(rows, key=lambda row: row.id).source_compute if rows else None


def list_hosts_to_clean(connection: Connection, server: str) -> list[str]:
    """Return the source hosts of a server's migrations that still have to delete its old guest."""
    return [row.source_compute for row in connection.execute(_WITH_REMAINS, {"b_server": server})]


def list_unfinished(connection: Connection) -> list[Migration]:
    """Return the migrations in progress, and the evacuations whose source host has yet to clean up."""
    return [Migration(*row) for row in connection.execute(_UNFINISHED)]


def list_evacuated_guests(connection: Connection, agent: str) -> list[tuple[str, str]]:
    """Return (server, host) for guests on an agent's hosts that must not run because they were evacuated."""
    return [(row[0], row[1]) for row in connection.execute(_EVACUATED, {"b_agent": agent})]


def insert(connection: Connection, row: Mapping[str, Any]) -> None:
    """Insert a migration, given as values by column, and prune the server's oldest finished migrations.

    The limit is the same as for instance actions.
    """
    server = {"b_server": row["instance_uuid"]}
    if (old := connection.execute(_NEWEST_DROPPED, server).first()) is not None:
        connection.execute(_DROP_OLD, server | {"b_id": old.id})
    connection.execute(_INSERT, {"created_at": clock.utcnow(), **row})


@cache
def _build_update(columns: tuple[str, ...], statuses: tuple[str, ...] | None) -> sa.Update:
    statement = sa.update(migrations).where(_M.uuid == sa.bindparam("b_uuid"))
    if statuses is not None:
        statement = statement.where(_M.status.in_(statuses))
    return statement.values({name: sa.bindparam(f"v_{name}", type_=_M[name].type) for name in columns})


def update(
    connection: Connection, uuid: str, values: Mapping[str, Any], *, statuses: tuple[str, ...] | None = None
) -> bool:
    """Update columns of a migration. Returns False if its status is not in `statuses`."""
    values = {**values, "updated_at": clock.utcnow()}
    parameters = {f"v_{name}": value for name, value in values.items()} | {"b_uuid": uuid}
    return connection.execute(_build_update(tuple(sorted(values)), statuses), parameters).rowcount == 1


def delete(connection: Connection, uuid: str) -> None:
    """Delete the record of a migration whose request was refused."""
    connection.execute(_DELETE, {"b_uuid": uuid})


@cache
def _build_select(filters: frozenset[str], paged: bool) -> sa.Select[Any]:
    statement = _COLUMNS.where(_M.hidden == sa.false(), ~OF_DELETED_SERVER)
    for name in sorted(filters):
        value: Any = sa.bindparam(f"f_{name}")
        statement = statement.where(_CONDITIONS[name](value) if name in _CONDITIONS else _M[name] == value)
    if paged:
        marker: list[Any] = [sa.bindparam(f"b_{name}") for name, _ in _ORDER]
        statement = statement.where(paging.build_after_condition(_M, _ORDER, marker))
    return paging.add_order_by(statement, _M, _ORDER).limit(sa.bindparam("b_limit"))


def list_page(
    connection: Connection, filters: Mapping[str, Any], after: Migration | None, limit: int
) -> list[Migration]:
    """Return up to `limit` migrations after the marker `after`, newest first.

    Hidden migrations and those of deleted servers are left out.
    filters: values by name. A name is a column, `host` (source or destination), changed_since or changed_before.
    """
    values: dict[str, Any] = {f"f_{name}": value for name, value in filters.items()} | {"b_limit": limit}
    if after is not None:
        values |= {f"b_{name}": getattr(after, name) for name, _ in _ORDER}
    rows = connection.execute(_build_select(frozenset(filters), after is not None), values)
    return [Migration(*row) for row in rows]
