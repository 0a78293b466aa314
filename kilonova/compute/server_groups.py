"""Server groups: create, list, show and delete. `servers.group_membership` adds servers to them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from kilonova.compute import quotas
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import query_cell
from kilonova.compute.notifications import resources
from kilonova.core import ids, json, states
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound, OverQuota
from kilonova.db.queries import build_requests, server_groups, servers
from kilonova.db.queries import quotas as quota_rows
from kilonova.sql.connection import Connection


class GroupNotFound(NotFound):
    """There is no such server group."""

    code, message = "group_not_found", "Instance group {group} could not be found."


class RulesInvalid(Invalid):
    """Rules were given for a server group whose policy is not anti-affinity."""

    code, message = "rules_invalid", "Only the policy anti-affinity takes rules, {policy} does not."


class GroupsOverQuota(OverQuota):
    """The project or the user has as many server groups as the quota allows."""

    code = "groups_over_quota"
    message = (
        "Quota exceeded, too many server groups: the limit of server_groups is {limit}. "
        "An administrator raises it with: {command}"
    )


@dataclass(frozen=True, slots=True)
class ServerGroup:
    """A server group. members: its servers that are not deleted, in the order in which they joined."""

    uuid: str
    name: str
    policy: str
    rules: Mapping[str, int]
    project_id: str
    user_id: str
    members: tuple[str, ...]


def list_page(api: ApiContext, project_id: str | None, start: int, size: int) -> list[ServerGroup]:
    """List up to `size` server groups from offset `start`, oldest first. project_id: None for all projects."""
    return _to_server_groups(api, server_groups.list_all(api.cells.api, project_id)[start : start + size])


def find(api: ApiContext, ctx: Context, uuid: str) -> ServerGroup:
    """Return a group of the caller's project, or of any project for administrators. Raises GroupNotFound."""
    row = server_groups.get(api.cells.api, ids.canonical_uuid(uuid)) if ids.is_uuid_like(uuid) else None
    if row is None or not (ctx.is_admin or row.project_id == ctx.project_id):
        raise GroupNotFound(group=uuid)
    return _to_server_groups(api, [row])[0]


def _to_server_groups(api: ApiContext, rows: Sequence[Any]) -> list[ServerGroup]:
    members = server_groups.get_members_by_group(api.cells.api, [row.id for row in rows]) if rows else {}
    alive = _exclude_deleted(api, [server for uuids in members.values() for server in uuids])
    return [
        ServerGroup(
            row.uuid,
            row.name,
            row.policy,
            json.loads(row.rules),
            row.project_id,
            row.user_id,
            tuple(server for server in members.get(row.id, ()) if server in alive),
        )
        for row in rows
    ]


def _exclude_deleted(api: ApiContext, uuids: Sequence[str]) -> set[str]:
    """Return the subset of the given servers that are neither deleted nor soft-deleted."""
    if not uuids:
        return set()
    with api.cells.api.read() as connection:
        mapped = build_requests.get_mappings(connection, uuids)
    in_cell: dict[str, list[str]] = {}
    for mapping in mapped.values():
        if mapping.cell_uuid is not None:
            in_cell.setdefault(mapping.cell_uuid, []).append(mapping.uuid)
    existing = {uuid for uuid, mapping in mapped.items() if mapping.cell_uuid is None}
    for cell, names in in_cell.items():
        hosts = query_cell(api.cells.cell(cell), partial(servers.get_hosts, uuids=names))
        existing |= set(names if hosts is None else hosts)  # while a cell is down, all of its servers count
        if queued := [uuid for uuid in hosts or () if mapped[uuid].queued_for_delete]:
            found = servers.get_many(api.cells.database(cell), queued)
            existing -= {server.uuid for server in found if server.vm_state == states.SOFT_DELETED}
    return existing


def create(api: ApiContext, ctx: Context, name: str, policy: str, rules: Mapping[str, int]) -> ServerGroup:
    """Create a group. Raises GroupsOverQuota, which is checked first, and RulesInvalid."""
    uuid, project = ids.new_uuid(), ctx.project_id
    read_limits = quotas.build_limits_reader(api, project)
    with api.cells.api.write() as connection:
        quota_rows.lock(connection, project)
        check_quota(api, connection, read_limits(connection), ctx)
        if rules and policy != "anti-affinity":
            raise RulesInvalid(policy=policy)
        text = json.dump_str(dict(rules))
        server_groups.insert(connection, uuid, name, policy, text, project, ctx.user_id)
    resources.prepare_group(api, "create", uuid)()
    return find(api, ctx, uuid)


def check_quota(api: ApiContext, connection: Connection, limits: quotas.Limits, ctx: Context) -> None:
    """Raise GroupsOverQuota unless the caller may create another group. limits: the project's."""
    project = ctx.project_id
    limit = limits["server_groups"]
    if 0 <= limit <= server_groups.count_for_project(connection, project):
        command = quotas.format_raise_command(api.settings, "server_groups", project)
        raise GroupsOverQuota(limit=limit, command=command)
    limit = quotas.read_user_limits(connection, api.settings, ctx).get("server_groups", -1)
    if 0 <= limit <= server_groups.count_for_project(connection, project, ctx.user_id):
        command = f"nova quota-update --user {ctx.user_id} --server-groups <number> {project}"
        raise GroupsOverQuota(limit=limit, command=command)


def delete(api: ApiContext, group: ServerGroup) -> None:
    """Delete a server group, but not its servers. Raises GroupNotFound."""
    notify = resources.prepare_group(api, "delete", group.uuid)
    with api.cells.api.write() as connection:
        if not server_groups.delete(connection, group.uuid):
            raise GroupNotFound(group=group.uuid)
    notify()
