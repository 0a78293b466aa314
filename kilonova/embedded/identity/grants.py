"""Grants of roles to users on projects, domains and the system; implied roles. Knows nothing of tokens or requests."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.embedded.identity.tables import GRANTS, ROLES
from kilonova.embedded.store import Row
from kilonova.sql.connection import Connection

KINDS = ("project", "domain", "system")
SYSTEM = "all"
IMPLIED = {"admin": "manager", "manager": "member", "member": "reader"}
"""The role that each role implies, by name."""


def with_implied(role_ids: Iterable[str], roles: Iterable[Row]) -> list[Row]:
    """Return the roles of these ids and all that they imply, each once, ordered by name."""
    by_id = {role["id"]: role for role in roles}
    by_name = {role["name"]: role for role in by_id.values()}
    found: dict[str, Row] = {}
    for role_id in role_ids:
        role = by_id.get(role_id)
        while role is not None and role["id"] not in found:
            found[role["id"]] = role
            role = by_name.get(IMPLIED.get(role["name"], ""))
    return sorted(found.values(), key=lambda role: str(role["name"]))


def effective(connection: Connection, user_id: str, kind: str, target_id: str) -> list[Row]:
    """Return the roles that a user has on a target, implied ones included."""
    granted = GRANTS.find(connection, {"user_id": user_id, "target_kind": kind, "target_id": target_id})
    if not granted:
        return []
    return with_implied((grant["role_id"] for grant in granted), ROLES.find(connection))


def targets(connection: Connection, user_id: str, kind: str) -> list[str]:
    """Return the ids of the projects (or domains …) on which a user has any role."""
    granted = GRANTS.find(connection, {"user_id": user_id, "target_kind": kind})
    return sorted({str(grant["target_id"]) for grant in granted})


def key(user_id: str, kind: str, target_id: str, role_id: str) -> dict[str, Any]:
    """Return the row (and the condition) of one grant."""
    return {"user_id": user_id, "target_kind": kind, "target_id": target_id, "role_id": role_id}
