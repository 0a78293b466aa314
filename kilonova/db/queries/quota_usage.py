"""Queries of quota usage: the instances, cores and RAM in use by a project and by each of its users.

The `requests` module updates the usage in the transaction that changes a server's instance mapping, so a single query
can verify that the two agree. Every update locks the project's row first. Updates within a project are therefore
serialized and cannot deadlock.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, sqlite

from kilonova.db.api_schema import cell_mappings, instance_mappings, quota_usages
from kilonova.sql.connection import Connection

ALL_USERS: Final = ""
"""The user_id of the row that holds a project's total."""

_MARIADB: Final = ("mysql", "mariadb")
_U, _M = quota_usages.c, instance_mappings.c
_PROJECT: sa.BindParameter[str] = sa.bindparam("b_project", type_=sa.String)
_USED = sa.select(_U.instances, _U.cores, _U.ram).where(
    _U.project_id == _PROJECT, _U.user_id == sa.bindparam("b_user", type_=sa.String)
)
_USED_LOCKED = _USED.with_for_update()  # SQLite needs no row lock: the transaction has locked the file
_FIRST_CELL_LOCKED = sa.select(cell_mappings.c.id).order_by(cell_mappings.c.id).limit(1).with_for_update(key_share=True)


class Usage(NamedTuple):
    """Quota usage: the number of instances, cores, and RAM in MiB."""

    instances: int
    cores: int
    ram: int


class UsageDrift(NamedTuple):
    """The correction to add to a stored quota usage, so that it matches the servers in the instance mappings.

    user_id: ALL_USERS for the project's total.
    """

    project_id: str
    user_id: str
    missing: Usage


def get(connection: Connection, project_id: str, user_id: str = ALL_USERS) -> Usage:
    """Return the usage of a project, or of one of its users. Servers that are being deleted do not count."""
    return _read(connection, _USED, project_id, user_id) or Usage(0, 0, 0)


def lock(connection: Connection, project_id: str) -> Usage:
    """Lock a project's usage row until the transaction ends, and return the usage."""
    usage = None
    # On MariaDB, waiting for a row that is just being inserted would deadlock if that transaction is rolled back.
    if connection.dialect.name not in _MARIADB or _read(connection, _USED, project_id, ALL_USERS):
        usage = _read(connection, _USED_LOCKED, project_id, ALL_USERS)
    return usage or _insert_and_lock(connection, project_id)


def _insert_and_lock(connection: Connection, project_id: str) -> Usage:
    """Insert and lock the quota usage row of a project that never had a server.

    A missing row cannot be locked. So concurrent inserts are serialized by locking the first cell mapping, a row that
    always exists.

    Without that lock, MariaDB deadlocks if several transactions insert the same row and the first is rolled back. A
    request that is over quota causes such a rollback.
    """
    connection.execute(_FIRST_CELL_LOCKED)
    _add(connection, [UsageDrift(project_id, ALL_USERS, Usage(0, 0, 0))])
    usage = _read(connection, _USED_LOCKED, project_id, ALL_USERS)
    assert usage is not None
    return usage


def add(connection: Connection, project_id: str, user_id: str, delta: Usage) -> None:
    """Add `delta` to the usage of a user and of the project. Negative numbers subtract."""
    _add(connection, [UsageDrift(project_id, owner, delta) for owner in (ALL_USERS, user_id)])


def _read(connection: Connection, statement: sa.Select[Any], project_id: str, user_id: str) -> Usage | None:
    row = connection.execute(statement, {"b_project": project_id, "b_user": user_id}).first()
    return None if row is None else Usage(*row)


def _add(connection: Connection, rows: Sequence[UsageDrift]) -> None:
    values = [{"project_id": row.project_id, "user_id": row.user_id, **row.missing._asdict()} for row in rows]
    connection.execute(_build_upsert(connection.dialect.name), values)


@cache
def _build_upsert(dialect: str) -> sa.Insert:
    """Build an upsert that adds to a usage row. With two statements, concurrent first requests could deadlock."""
    names = Usage._fields
    if dialect in _MARIADB:
        new = mysql.insert(quota_usages)
        return new.on_duplicate_key_update({name: _U[name] + new.inserted[name] for name in names})
    if dialect == "postgresql":
        from sqlalchemy.dialects import postgresql  # this import takes 30 ms, which SQLite does not need

        row = postgresql.insert(quota_usages)
        return row.on_conflict_do_update(
            index_elements=[_U.project_id, _U.user_id], set_={name: _U[name] + row.excluded[name] for name in names}
        )
    added = sqlite.insert(quota_usages)
    return added.on_conflict_do_update(
        index_elements=[_U.project_id, _U.user_id], set_={name: _U[name] + added.excluded[name] for name in names}
    )


# -- verification against the instance mappings


def _build_drift_query(project: sa.BindParameter[str] | None = None) -> sa.Select[Any]:
    """Build the query for usage rows that differ from the mappings. One statement reads both consistently."""
    sums = {"instances": sa.func.count(), "cores": sa.func.sum(_M.vcpus), "ram": sa.func.sum(_M.memory_mb)}
    by_user = sa.select(_M.project_id, _M.user_id, *(total.label(name) for name, total in sums.items()))
    by_user = by_user.where(_M.queued_for_delete == sa.false()).group_by(_M.project_id, _M.user_id)
    recorded = sa.select(_U.project_id, _U.user_id, -_U.instances, -_U.cores, -_U.ram)
    if project is not None:
        by_user, recorded = by_user.where(_M.project_id == project), recorded.where(_U.project_id == project)
    counted = by_user.cte("counted").c
    of_projects = sa.select(counted.project_id, sa.literal(ALL_USERS), counted.instances, counted.cores, counted.ram)
    both = sa.union_all(sa.select(*counted), of_projects, recorded).subquery().c
    owner, missing = (both.project_id, both.user_id), [sa.func.sum(both[name]) for name in Usage._fields]
    return (
        sa.select(*owner, *missing).group_by(*owner).having(sa.or_(*(total != 0 for total in missing))).order_by(*owner)
    )


_DRIFT, _PROJECT_DRIFT = _build_drift_query(), _build_drift_query(_PROJECT)


def find_drift(connection: Connection) -> list[UsageDrift]:
    """Return the usage rows of all projects that differ from the sums over their instance mappings."""
    return [_to_drift(row) for row in connection.execute(_DRIFT)]


def repair(connection: Connection, project_id: str) -> list[UsageDrift]:
    """Recompute a project's usage from its instance mappings. Returns the corrections that were applied."""
    lock(connection, project_id)
    drift = [_to_drift(row) for row in connection.execute(_PROJECT_DRIFT, {"b_project": project_id})]
    if drift:
        _add(connection, drift)
    return drift


def _to_drift(row: Any) -> UsageDrift:
    return UsageDrift(row[0], row[1], Usage(*map(int, row[2:])))
