"""Queries of quota limits, and the per-project quota lock. For usage, see `quota_usage`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.dialects import mysql

from kilonova.core import clock
from kilonova.db.api_schema import project_user_quotas, quota_classes, quota_locks, quotas
from kilonova.sql.connection import Connection

STORED_NAMES: Final = {"injected_file_path_bytes": "injected_file_path_length"}
"""Resources that are stored under another name than that of the API. Rows from Nova have the API's name."""
API_NAMES: Final = {stored: name for name, stored in STORED_NAMES.items()}

_LIMITS = sa.select(quotas.c.resource, quotas.c.hard_limit).where(quotas.c.project_id == sa.bindparam("b_project"))
_USER_LIMITS = sa.select(project_user_quotas.c.resource, project_user_quotas.c.hard_limit).where(
    sa.and_(
        project_user_quotas.c.project_id == sa.bindparam("b_project"),
        project_user_quotas.c.user_id == sa.bindparam("b_user"),
    )
)
_CLASS_LIMITS = sa.select(quota_classes.c.resource, quota_classes.c.hard_limit).where(
    quota_classes.c.class_name == sa.bindparam("b_class")
)
_LEVELS = (_CLASS_LIMITS, _LIMITS, _USER_LIMITS)
_ALL_LIMITS = sa.union_all(*(limits.add_columns(sa.literal_column(str(n))) for n, limits in enumerate(_LEVELS)))
_LOCK_ROW = {"project_id": sa.bindparam("b_project"), "taken": 1}


@cache
def _build_lock(dialect: str) -> sa.Executable | None:
    """Build an upsert that creates or locks a project's `quota_locks` row in one statement.

    With separate statements, a project's first concurrent requests could deadlock. Returns None for SQLite, where the
    transaction has already locked the file.
    """
    if dialect == "sqlite":
        return None
    if dialect == "postgresql":
        from sqlalchemy.dialects import postgresql  # this import takes 30 ms, which SQLite does not need

        insert = postgresql.insert(quota_locks).values(_LOCK_ROW)
        taken = {"taken": quota_locks.c.taken + 1}
        return insert.on_conflict_do_update(index_elements=[quota_locks.c.project_id], set_=taken)
    return mysql.insert(quota_locks).values(_LOCK_ROW).on_duplicate_key_update(taken=quota_locks.c.taken + 1)


def lock(connection: Connection, project_id: str) -> None:
    """Lock the quota of a project, or of a user if `project_id` is a user's id, until the transaction ends."""
    statement = _build_lock(connection.dialect.name)
    if statement is not None:
        connection.execute(statement, {"b_project": project_id})


def get_limits(connection: Connection, project_id: str) -> dict[str, int]:
    """Return the limits set for a project."""
    return _to_dict(connection.execute(_LIMITS, {"b_project": project_id}))


def get_user_limits(connection: Connection, project_id: str, user_id: str) -> dict[str, int]:
    """Return the limits set for a user in a project."""
    rows = connection.execute(_USER_LIMITS, {"b_project": project_id, "b_user": user_id})
    return _to_dict(rows)


def get_class_limits(connection: Connection, name: str) -> dict[str, int]:
    """Return the limits of a quota class. The class `default` applies to projects without their own limits."""
    return _to_dict(connection.execute(_CLASS_LIMITS, {"b_class": name}))


def get_all_limits(connection: Connection, project_id: str, user_id: str) -> tuple[dict[str, int], dict[str, int]]:
    """Return the limits of a project, including those of the class `default`, and the limits set for a user in it."""
    rows = connection.execute(_ALL_LIMITS, {"b_class": "default", "b_project": project_id, "b_user": user_id})
    of_class, of_project, of_user = (_to_dict(row for row in rows if row[2] == n) for n in range(len(_LEVELS)))
    return of_class | of_project, of_user


def _to_dict(rows: Any) -> dict[str, int]:
    limits = {row[0]: int(row[1]) for row in rows}
    for name in STORED_NAMES.keys() & limits.keys():
        limits.setdefault(STORED_NAMES[name], limits.pop(name))
    return limits


# -- changes

_Q, _U, _C = quotas.c, project_user_quotas.c, quota_classes.c
_RESOURCE: sa.BindParameter[str] = sa.bindparam("b_resource")
_SET = (
    sa.update(quotas)
    .where(_Q.project_id == sa.bindparam("b_project"), _Q.resource == _RESOURCE)
    .values(hard_limit=sa.bindparam("b_limit"), updated_at=sa.bindparam("b_now"))
)
_SET_USER = (
    sa.update(project_user_quotas)
    .where(_U.project_id == sa.bindparam("b_project"), _U.user_id == sa.bindparam("b_user"), _U.resource == _RESOURCE)
    .values(hard_limit=sa.bindparam("b_limit"), updated_at=sa.bindparam("b_now"))
)
_SET_CLASS = (
    sa.update(quota_classes)
    .where(_C.class_name == sa.bindparam("b_class"), _C.resource == _RESOURCE)
    .values(hard_limit=sa.bindparam("b_limit"), updated_at=sa.bindparam("b_now"))
)
_ADD, _ADD_USER, _ADD_CLASS = sa.insert(quotas), sa.insert(project_user_quotas), sa.insert(quota_classes)
_DROP = sa.delete(quotas).where(_Q.project_id == sa.bindparam("b_project"))
_DROP_USERS = sa.delete(project_user_quotas).where(_U.project_id == sa.bindparam("b_project"))
_DROP_USER = _DROP_USERS.where(_U.user_id == sa.bindparam("b_user"))


def set_limits(connection: Connection, project_id: str, new_limits: Mapping[str, int]) -> None:
    """Set limits of a project. Call `lock` first, so that no concurrent request inserts the same rows."""
    for resource, limit in sorted(new_limits.items()):
        values = {"b_project": project_id, "b_resource": resource, "b_limit": limit, "b_now": clock.utcnow()}
        if connection.execute(_SET, values).rowcount == 0:
            connection.execute(_ADD, {"project_id": project_id, "resource": resource, "hard_limit": limit})


def set_user_limits(connection: Connection, project_id: str, user_id: str, new_limits: Mapping[str, int]) -> None:
    """Set limits of a user in a project. Call `lock` for the project first."""
    for resource, limit in sorted(new_limits.items()):
        values = {
            "b_project": project_id,
            "b_user": user_id,
            "b_resource": resource,
            "b_limit": limit,
            "b_now": clock.utcnow(),
        }
        if connection.execute(_SET_USER, values).rowcount == 0:
            row = {"project_id": project_id, "user_id": user_id, "resource": resource, "hard_limit": limit}
            connection.execute(_ADD_USER, row)


def set_class_limits(connection: Connection, name: str, new_limits: Mapping[str, int]) -> None:
    """Set limits of a quota class. Call `lock` with the class name first."""
    for resource, limit in sorted(new_limits.items()):
        values = {"b_class": name, "b_resource": resource, "b_limit": limit, "b_now": clock.utcnow()}
        if connection.execute(_SET_CLASS, values).rowcount == 0:
            connection.execute(_ADD_CLASS, {"class_name": name, "resource": resource, "hard_limit": limit})


def delete_limits(connection: Connection, project_id: str) -> None:
    """Delete the limits of a project and of its users, so that the defaults apply again."""
    connection.execute(_DROP, {"b_project": project_id})
    connection.execute(_DROP_USERS, {"b_project": project_id})


def delete_user_limits(connection: Connection, project_id: str, user_id: str) -> None:
    """Delete the limits of a user in a project."""
    connection.execute(_DROP_USER, {"b_project": project_id, "b_user": user_id})
