"""Queries of server groups with their policy and members."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db.api_schema import instance_group_member, instance_group_policy, instance_groups, instance_mappings
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_G, _P, _M = instance_groups.c, instance_group_policy.c, instance_group_member.c

_GROUPS = sa.select(instance_groups, _P.policy, _P.rules).join(instance_group_policy, _P.group_id == _G.id)
_ONE = _GROUPS.where(_G.uuid == sa.bindparam("b_uuid"))
_MEMBERS = sa.select(_M.instance_uuid).where(_M.group_id == sa.bindparam("b_id")).order_by(_M.id)
_ID = sa.select(_G.id).where(_G.uuid == sa.bindparam("b_uuid"))
_EXISTING = sa.select(_G.uuid).where(_G.uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_COUNT = (
    sa.select(sa.func.count())
    .select_from(instance_group_member.join(instance_groups, _M.group_id == _G.id))
    .join(instance_mappings, instance_mappings.c.instance_uuid == _M.instance_uuid)
    .where(_G.uuid == sa.bindparam("b_uuid"), instance_mappings.c.queued_for_delete.is_(False))
    .where(instance_mappings.c.user_id == sa.bindparam("b_user"))
)
_INSERT_MEMBER = sa.insert(instance_group_member)
_GROUP_OF = (
    sa.select(_G.uuid)
    .join(instance_group_member, _M.group_id == _G.id)
    .where(_M.instance_uuid == sa.bindparam("b_server"))
)


def get(database: Database, uuid: str) -> Any | None:
    """Return a group by uuid, or None."""
    with database.read() as connection:
        return connection.execute(_ONE, {"b_uuid": uuid}).first()


def list_members(database: Database, group_id: int) -> list[str]:
    """Return the servers of a group, in the order in which they were added."""
    with database.read() as connection:
        return list(connection.execute(_MEMBERS, {"b_id": group_id}).scalars())


def filter_existing(database: Database, uuids: Collection[str]) -> set[str]:
    """Return those of the UUIDs that a group has."""
    with database.read() as connection:
        return set(connection.execute(_EXISTING, {"b_uuids": sorted(uuids)}).scalars())


def find_for_server(database: Database, server: str) -> str | None:
    """Return the uuid of a server's group, or None."""
    with database.read() as connection:
        group_uuid: str | None = connection.execute(_GROUP_OF, {"b_server": server}).scalar()
        return group_uuid


def count_members(connection: Connection, uuid: str, user_id: str) -> int:
    """Return the number of a user's servers in a group, without those that are being deleted."""
    return int(connection.execute(_COUNT, {"b_uuid": uuid, "b_user": user_id}).scalar_one())


def add(connection: Connection, uuid: str, servers: Sequence[str]) -> None:
    """Add servers to a group."""
    group = connection.execute(_ID, {"b_uuid": uuid}).scalar_one()
    now = clock.utcnow()
    rows = [{"group_id": group, "instance_uuid": server, "created_at": now} for server in servers]
    connection.execute(_INSERT_MEMBER, rows)


# -- groups themselves

_PAGE = _GROUPS.order_by(_G.id)
_PAGE_OF = _PAGE.where(_G.project_id == sa.bindparam("b_project"))
_MEMBERS_OF = (
    sa.select(_M.group_id, _M.instance_uuid)
    .where(_M.group_id.in_(sa.bindparam("b_ids", expanding=True)))
    .order_by(_M.id)
)
_COUNT_OF = sa.select(sa.func.count()).select_from(instance_groups).where(_G.project_id == sa.bindparam("b_project"))
_COUNT_OF_USER = _COUNT_OF.where(_G.user_id == sa.bindparam("b_user"))
_INSERT = sa.insert(instance_groups)
_INSERT_POLICY = sa.insert(instance_group_policy)
_DELETE = sa.delete(instance_groups).where(_G.uuid == sa.bindparam("b_uuid"))


def list_all(database: Database, project_id: str | None) -> list[Any]:
    """Return all groups, or those of a project, oldest first."""
    with database.read() as connection:
        if project_id is None:
            return list(connection.execute(_PAGE))
        return list(connection.execute(_PAGE_OF, {"b_project": project_id}))


def get_members_by_group(database: Database, group_ids: Sequence[int]) -> dict[int, list[str]]:
    """Return the servers of several groups by group id, in the order in which they were added."""
    by_group: dict[int, list[str]] = {}
    with database.read() as connection:
        for group, server in connection.execute(_MEMBERS_OF, {"b_ids": list(group_ids)}):
            by_group.setdefault(group, []).append(server)
    return by_group


def count_for_project(connection: Connection, project_id: str, user_id: str | None = None) -> int:
    """Return the number of a project's groups; with a user, of those that this user has created."""
    statement = _COUNT_OF_USER if user_id else _COUNT_OF
    return int(connection.execute(statement, {"b_project": project_id, "b_user": user_id}).scalar_one())


def insert(
    connection: Connection, uuid: str, name: str, policy: str, rules: str, project_id: str, user_id: str
) -> None:
    """Insert a group. rules: JSON text."""
    row = {"uuid": uuid, "name": name, "project_id": project_id, "user_id": user_id, "created_at": clock.utcnow()}
    key = connection.execute(_INSERT, row).inserted_primary_key
    assert key is not None
    connection.execute(_INSERT_POLICY, {"group_id": key[0], "policy": policy, "rules": rules})


def delete(connection: Connection, uuid: str) -> bool:
    """Delete a group; False if it does not exist."""
    return connection.execute(_DELETE, {"b_uuid": uuid}).rowcount == 1
