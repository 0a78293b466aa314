"""Queries for role assignments (grants) on projects, domains and the system, including implied roles."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.tables import GRANTS, ROLES
from kilonova.sql.connection import Connection

KINDS = ("project", "domain", "system")
SYSTEM = "all"
IMPLIED = {"admin": "manager", "manager": "member", "member": "reader"}
"""The role that each role implies, by name."""


def expand_implied(role_ids: Iterable[str], roles: Iterable[Row]) -> list[Row]:
    """Return the roles with the given ids plus all roles they imply, without duplicates, sorted by name."""
    by_id = {role["id"]: role for role in roles}
    by_name = {role["name"]: role for role in by_id.values()}
    expanded: dict[str, Row] = {}
    for role_id in role_ids:
        role = by_id.get(role_id)
        while role is not None and role["id"] not in expanded:
            expanded[role["id"]] = role
            role = by_name.get(IMPLIED.get(role["name"], ""))
    return sorted(expanded.values(), key=lambda role: str(role["name"]))


def list_effective_roles(connection: Connection, user_id: str, kind: str, target_id: str) -> list[Row]:
    """Return a user's roles on a project, a domain or the system, including implied roles."""
    granted = GRANTS.find(connection, {"user_id": user_id, "target_kind": kind, "target_id": target_id})
    if not granted:
        return []
    return expand_implied((grant["role_id"] for grant in granted), ROLES.find(connection))


def list_target_ids(connection: Connection, user_id: str, kind: str) -> list[str]:
    """Return the ids of the targets of `kind` (project, domain or system) on which a user has any role."""
    granted = GRANTS.find(connection, {"user_id": user_id, "target_kind": kind})
    return sorted({str(grant["target_id"]) for grant in granted})


def build_key(user_id: str, kind: str, target_id: str, role_id: str) -> dict[str, Any]:
    """Return the column values that identify one role assignment, for an insert or a lookup."""
    return {"user_id": user_id, "target_kind": kind, "target_id": target_id, "role_id": role_id}
