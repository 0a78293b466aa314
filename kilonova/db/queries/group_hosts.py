"""Queries of the hosts of server group members (API database). Writers must lock the group's row."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.core import json
from kilonova.db.api_schema import (
    instance_group_host,
    instance_group_member,
    instance_group_policy,
    instance_groups,
    instance_mappings,
)
from kilonova.sql.connection import Connection

_G, _P, _M, _H = instance_groups.c, instance_group_policy.c, instance_group_member.c, instance_group_host.c

_GROUP = (
    sa.select(_G.id, _P.policy, _P.rules, _G.hosts_recorded)
    .join(instance_group_policy, _P.group_id == _G.id)
    .where(_G.uuid == sa.bindparam("b_uuid"))
)
_GROUP_LOCKED = _GROUP.with_for_update(key_share=True)  # SQLite needs no row lock: the transaction has locked the file
_HOSTS = sa.select(_H.instance_uuid, _H.host).where(_H.group_id == sa.bindparam("b_id"))
_MEMBERS = sa.select(_M.instance_uuid).where(_M.group_id == sa.bindparam("b_id"))
_NEXT_MEMBERS = (
    sa.select(_M.id, _M.instance_uuid, _G.uuid)
    .join(instance_groups, _G.id == _M.group_id)
    .join(instance_mappings, instance_mappings.c.instance_uuid == _M.instance_uuid, isouter=True)
    .where(
        _M.id > sa.bindparam("b_after"),
        _G.hosts_recorded.is_(True),
        sa.or_(
            instance_mappings.c.queued_for_delete.is_(False), sa.exists().where(_H.instance_uuid == _M.instance_uuid)
        ),
    )
    .order_by(_M.id)
    .limit(500)
)
_HOSTS_OF = sa.select(_H.instance_uuid, _H.host).where(_H.instance_uuid.in_(sa.bindparam("b_servers", expanding=True)))
_ADD = sa.insert(instance_group_host)
_RECORDED = sa.update(instance_groups).where(_G.id == sa.bindparam("b_id")).values(hosts_recorded=True)
_RELEASE = sa.delete(instance_group_host).where(_H.instance_uuid.in_(sa.bindparam("b_servers", expanding=True)))
_RELEASE_ONE = _RELEASE.where(_H.host == sa.bindparam("b_host"))

MemberHost = tuple[str, str]
"""(server, host). A server that migrates has two hosts."""


class GroupRow(NamedTuple):
    """A server group's id and policy.

    most: the rule `max_server_per_host`.
    recorded: whether the API database has recorded the hosts of all the group's members.
    """

    id: int
    policy: str
    most: int
    recorded: bool


def get_group(connection: Connection, uuid: str, *, lock: bool = False) -> GroupRow | None:
    """Read a server group's policy, or None if the group does not exist.

    lock: lock its row until the transaction ends.
    """
    row = connection.execute(_GROUP_LOCKED if lock else _GROUP, {"b_uuid": uuid}).first()
    if row is None:
        return None
    return GroupRow(row.id, row.policy, int(json.loads(row.rules).get("max_server_per_host", 1)), bool(row[3]))


def list_member_hosts(connection: Connection, group_id: int) -> set[MemberHost]:
    """Return the (server, host) pairs of a group's members."""
    return {(row[0], row[1]) for row in connection.execute(_HOSTS, {"b_id": group_id})}


def list_members(connection: Connection, group_id: int) -> list[str]:
    """Return all servers created in a group, including deleted ones."""
    return list(connection.execute(_MEMBERS, {"b_id": group_id}).scalars())


def list_member_page(connection: Connection, after: int) -> list[tuple[int, str, str]]:
    """Return up to 500 group members with a row id above `after`, as (row id, server, group uuid).

    Deleted servers are skipped unless a host is still recorded for them.
    """
    return [(row[0], row[1], row[2]) for row in connection.execute(_NEXT_MEMBERS, {"b_after": after})]


def list_for_servers(connection: Connection, servers: Collection[str]) -> set[MemberHost]:
    """Return the (server, host) pairs recorded for these members of server groups."""
    return {(row[0], row[1]) for row in connection.execute(_HOSTS_OF, {"b_servers": list(servers)})}


def add(connection: Connection, group_id: int, pairs: Iterable[MemberHost]) -> None:
    """Record the hosts of a server group's members, given as (server, host) pairs."""
    rows = [{"group_id": group_id, "instance_uuid": server, "host": host} for server, host in sorted(pairs)]
    if rows:
        connection.execute(_ADD, rows)


def mark_recorded(connection: Connection, group_id: int) -> None:
    """Flag a server group as having the hosts of all its members recorded in the API database."""
    connection.execute(_RECORDED, {"b_id": group_id})


def release(connection: Connection, servers: Collection[str]) -> None:
    """Delete the recorded hosts of these server group members, so that affinity checks ignore them."""
    connection.execute(_RELEASE, {"b_servers": list(servers)})


def release_one(connection: Connection, pair: MemberHost) -> None:
    """Delete the record that a server group member is on a host. pair: (server, host)."""
    connection.execute(_RELEASE_ONE, {"b_servers": [pair[0]], "b_host": pair[1]})
