"""Queries for role assignments (grants) of users and groups, including implied and inherited roles."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.tables import GRANTS, GROUP_GRANTS, MEMBERSHIPS, NO_DOMAIN, PROJECTS, ROLES
from kilonova.sql.connection import Connection

ACTORS = {"user": GRANTS, "group": GROUP_GRANTS}
"""The table of grants for each kind of actor. Its `key` is the actor's column."""
BELOW = {"project": "below_project", "domain": "below_domain"}
"""The target kinds of inherited grants, which apply to all projects below a project or domain, but not to itself."""
SYSTEM = "all"
IMPLIED = {"admin": "manager", "manager": "member", "member": "reader"}
"""The role that each role implies, by name."""


def expand_implied(role_ids: Iterable[str], roles: Iterable[Row]) -> list[Row]:
    """Return the roles with the given ids plus all roles they imply, without duplicates, sorted by name.

    As in Keystone, the roles of a domain are omitted: they never appear in tokens.
    """
    by_id = {role["id"]: role for role in roles if role["domain_id"] == NO_DOMAIN}
    by_name = {role["name"]: role for role in by_id.values()}
    expanded: dict[str, Row] = {}
    for role_id in role_ids:
        role = by_id.get(role_id)
        while role is not None and role["id"] not in expanded:
            expanded[role["id"]] = role
            role = by_name.get(IMPLIED.get(role["name"], ""))
    return sorted(expanded.values(), key=lambda role: str(role["name"]))


def find_user_grants(connection: Connection, user_id: str, **where: Any) -> list[Row]:
    """Return the grants of a user and of the user's groups that match `where`."""
    groups = [row["group_id"] for row in MEMBERSHIPS.find(connection, {"user_id": user_id})]
    of_groups = GROUP_GRANTS.find(connection, {"group_id": groups} | where) if groups else []
    return GRANTS.find(connection, {"user_id": user_id} | where) + of_groups


def list_effective_roles(connection: Connection, user_id: str, kind: str, target_id: str) -> list[Row]:
    """Return a user's roles on a project, a domain or the system: own, of groups, inherited and implied."""
    role_ids = _list_granted_role_ids(connection, user_id, kind, target_id)
    return expand_implied(role_ids, ROLES.find(connection)) if role_ids else []


def list_held_role_ids(connection: Connection, user_id: str, project_id: str) -> set[str]:
    """Return the ids of a user's effective roles on a project, including the roles of its domain."""
    role_ids = _list_granted_role_ids(connection, user_id, "project", project_id)
    return {*role_ids, *(role["id"] for role in expand_implied(role_ids, ROLES.find(connection)))}


def _list_granted_role_ids(connection: Connection, user_id: str, kind: str, target_id: str) -> list[str]:
    sources = {(kind, target_id)} | (_list_ancestors(connection, target_id) if kind == "project" else set())
    candidates = find_user_grants(connection, user_id, target_id=[key for _, key in sources])
    return [grant["role_id"] for grant in candidates if (grant["target_kind"], grant["target_id"]) in sources]


def _list_ancestors(connection: Connection, project_id: str) -> set[tuple[str, str]]:
    """Return the targets, as (kind, id), of the grants that a project inherits."""
    ancestors = set()
    project = PROJECTS.get(connection, project_id)
    if project is not None:
        ancestors.add((BELOW["domain"], project["domain_id"]))
    while project is not None and project["parent_id"] not in (None, project["domain_id"]):
        ancestors.add((BELOW["project"], project["parent_id"]))
        project = PROJECTS.get(connection, project["parent_id"])
    return ancestors


def list_descendants(connection: Connection, project_id: str) -> list[Row]:
    """Return all projects below a project."""
    descendants, parents = [], [project_id]
    while parents:
        children = PROJECTS.find(connection, {"parent_id": parents})
        descendants += children
        parents = [child["id"] for child in children]
    return descendants


def resolve_targets(connection: Connection, grant: Row) -> list[tuple[str, str]]:
    """Return the targets, as (kind, id), on which a grant gives its role."""
    kind, key = grant["target_kind"], grant["target_id"]
    if kind == BELOW["domain"]:
        return [("project", project["id"]) for project in PROJECTS.find(connection, {"domain_id": key})]
    if kind == BELOW["project"]:
        return [("project", project["id"]) for project in list_descendants(connection, key)]
    return [(kind, key)]


def list_target_ids(connection: Connection, user_id: str, kind: str) -> list[str]:
    """Return the ids of the targets of `kind` (project, domain or system) on which a user has any role."""
    distinct = {(grant["target_kind"], grant["target_id"]): grant for grant in find_user_grants(connection, user_id)}
    targets = (target for grant in distinct.values() for target in resolve_targets(connection, grant))
    return sorted({key for target_kind, key in targets if target_kind == kind})


def remove_grants(connection: Connection, where: Row) -> None:
    """Delete the matching grants of all users and groups."""
    for rows in ACTORS.values():
        rows.delete(connection, where)


def remove_targets(connection: Connection, kind: str, target_ids: list[str]) -> None:
    """Delete all grants on projects or domains, including those that the projects below them inherit."""
    remove_grants(connection, {"target_kind": [kind, BELOW[kind]], "target_id": target_ids})


def build_key(actor_id: str, kind: str, target_id: str, role_id: str, actor: str = "user") -> dict[str, Any]:
    """Return the column values that identify one role assignment, for an insert or a lookup."""
    return {ACTORS[actor].key: actor_id, "target_kind": kind, "target_id": target_id, "role_id": role_id}
