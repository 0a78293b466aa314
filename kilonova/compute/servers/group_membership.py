"""Membership of new servers in the server group named by their scheduler hint."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.quotas import Limits
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, OverQuota
from kilonova.core.scheduling.request_spec import GroupSpec
from kilonova.db.queries import server_groups
from kilonova.sql.connection import Connection


class GroupUnusable(Invalid):
    """The hint names no server group of the caller's project."""

    code, message = "group_unusable", "Instance group {group} could not be found."


class GroupOverQuota(OverQuota):
    """The quota of members per group does not allow the servers."""

    code = "group_over_quota"
    message = "Quota exceeded, too many servers in group: the limit of server_group_members is {limit}."


def resolve_group_hint(api: ApiContext, ctx: Context, hint: list[str] | None) -> GroupSpec | None:
    """Return the server group named by the scheduler hint `group`, with its members. Raises GroupUnusable."""
    if not hint:
        return None
    row = server_groups.get(api.cells.api, hint[0].lower())
    if row is None or not (ctx.is_admin or row.project_id == ctx.project_id):
        raise GroupUnusable(group=hint[0])
    members = server_groups.list_members(api.cells.api, row.id)
    return GroupSpec(uuid=row.uuid, policy=row.policy, rules=msgspec.json.decode(row.rules), members=tuple(members))


def join(
    connection: Connection, read_limits: Callable[[Connection], Limits], group: str, user_id: str, servers: list[str]
) -> None:
    """Add a user's servers to a group, in the transaction that creates them. Raises GroupOverQuota."""
    check_quota(connection, read_limits, group, user_id, len(servers))
    server_groups.add(connection, group, servers)


def check_quota(
    connection: Connection, read_limits: Callable[[Connection], Limits], group: str, user_id: str, count: int
) -> None:
    """Raise GroupOverQuota unless a user may add so many servers to a group."""
    limit = read_limits(connection)["server_group_members"]
    if limit >= 0 and server_groups.count_members(connection, group, user_id) + count > limit:
        raise GroupOverQuota(limit=limit)
