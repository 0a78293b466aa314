"""Writes copied servers into the API database, together with the quota usage and the hosts of their groups."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.db.api_schema import instance_group_member, instance_groups
from kilonova.db.queries import build_requests, group_hosts, quota_usage
from kilonova.db.queries.quota_usage import Usage
from kilonova.sql.connection import Connection
from kilonova.takeover.importing import server_writing
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.rows import Row, insert

_DELETE_MEMBERS = instance_group_member.delete().where(
    instance_group_member.c.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True))
)
_GROUPS = sa.select(instance_groups.c.id).where(instance_groups.c.id.in_(sa.bindparam("b_ids", expanding=True)))


def replace(connection: Connection, servers: Sequence[ConvertedServer], members: list[Row], gone: list[str]) -> None:
    """Write servers, and delete those in `gone`. members: their rows of Nova's `instance_group_member`."""
    if not (uuids := [server.instance["uuid"] for server in servers] + gone):
        return
    old = build_requests.get_mappings(connection, uuids).values()
    for mapping in (row for row in old if row.cell_uuid is None):
        build_requests.delete_request(connection, mapping.uuid)
    server_writing.delete_in_api(connection, gone)
    server_writing.replace_in_api(connection, servers)
    new = [row for server in servers for row in server.api_rows["instance_mappings"]]
    _count(connection, [(-1, row._asdict()) for row in old] + [(1, row) for row in new])
    hosts = {row.instance["uuid"]: row.instance["host"] for row in servers if not row.instance["deleted"]}
    replace_members(connection, uuids, members, hosts)


def replace_members(connection: Connection, uuids: list[str], members: list[Row], hosts: dict[str, Any]) -> None:
    """Write the memberships of servers in the groups that still exist. hosts: of those servers that have one."""
    connection.execute(_DELETE_MEMBERS, {"b_uuids": uuids})
    group_hosts.release(connection, uuids)
    known = set(
        connection.execute(_GROUPS, {"b_ids": [row["group_id"] for row in members]}).scalars() if members else ()
    )
    groups = {row["instance_uuid"]: row["group_id"] for row in members if row["group_id"] in known}
    insert(
        connection, instance_group_member, [{"group_id": key, "instance_uuid": uuid} for uuid, key in groups.items()]
    )
    for uuid, key in groups.items():
        group_hosts.add(connection, key, [(uuid, hosts[uuid])] if hosts.get(uuid) else [])


def _count(connection: Connection, mappings: list[tuple[int, Row]]) -> None:
    sums: dict[tuple[str, str], Usage] = defaultdict(lambda: Usage(0, 0, 0))
    for sign, row in (entry for entry in mappings if not entry[1]["queued_for_delete"]):
        servers, cores, ram = sums[key := (row["project_id"], row["user_id"])]
        sums[key] = Usage(servers + sign, cores + sign * row["vcpus"], ram + sign * row["memory_mb"])
    for (project, user), change in sorted(sums.items()):
        if any(change):
            quota_usage.add(connection, project, user, change)
