"""The roles API: global roles, and roles that belong to a domain."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from kilonova.core.errors import Conflict
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.api_conventions import (
    CONVENTIONS,
    ID,
    build_crud_ops,
    build_search,
    check_unchanged,
    common_attributes,
    declare,
)
from kilonova.embedded.identity.model import Request, Revocation
from kilonova.embedded.identity.options import OPTIONS, check_mutable, merge_options
from kilonova.embedded.identity.projects import check_domain
from kilonova.embedded.identity.tables import NO_DOMAIN, ROLES
from kilonova.embedded.list_queries import match_columns
from kilonova.embedded.resource.definition import Attribute, Caller, Resource, Search
from kilonova.http.fields import AnyOf, Arr, Converted, Str, wrap
from kilonova.sql.connection import Connection

_MANAGER_ASSIGNABLE_ROLES = ("manager", "member", "reader")
ROLE_REFERENCES = Arr(AnyOf(wrap("id", ID), wrap("name", Str(1, 255, pattern=r"\S"))))
"""The `roles` of a new trust or application credential: each has either an id or a name."""


class RoleAmbiguous(Conflict):
    code, message = "role_ambiguous", "Several roles have the name {name}; use the id."


def _is_visible_to_manager(req: Request) -> bool:
    """Return whether the caller is a manager and the requested role is one that managers may assign."""
    if "manager" not in req.ctx.roles:
        return False
    with req.api.database.read() as connection:
        row = ROLES.get(connection, req.path["id"])
    return row is None or (row["name"] in _MANAGER_ASSIGNABLE_ROLES and row["domain_id"] == NO_DOMAIN)


def _search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for roles: the global ones, unless the query names a domain."""
    search = build_search(req, caller, resource)
    if "domain_id" in req.query:
        return search
    return replace(search, conditions=search.conditions & match_columns({"domain_id": NO_DOMAIN}))


def resolve_role_ids(c: Connection, references: Iterable[Row]) -> list[str]:
    """Return the distinct ids of the roles in a `ROLE_REFERENCES` list; only names are looked up.

    Raises ResourceNotFound for an unknown name, or RoleAmbiguous.
    """
    named: dict[str, list[str]] = {}
    for role in ROLES.find(c):
        named.setdefault(role["name"], []).append(role["id"])
    role_ids = []
    for reference in references:
        found = [reference["id"]] if "id" in reference else named.get(reference["name"], [])
        if len(found) != 1:
            raise RoleAmbiguous(name=reference["name"]) if found else ROLE.missing(id=reference["name"])
        role_ids += found
    return list(dict.fromkeys(role_ids))


def remove_role(c: Connection, role_id: str) -> None:
    """Delete a role with its assignments."""
    grants.remove_grants(c, {"role_id": role_id})
    ROLES.delete(c, role_id)


def _create(c: Connection, caller: Caller, row: Row) -> None:
    if row["domain_id"] != NO_DOMAIN:
        check_domain(c, row)
    ROLE.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    merge_options(row, changes)
    check_unchanged(row, changes, "domain_id")
    caller.events.append(Revocation())  # implied roles depend on the role's name


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    check_mutable(row)
    remove_role(c, row["id"])
    caller.events.append(Revocation())


_DOMAIN_ID = Attribute(
    "domain_id",
    Converted(Str(1, 64, null=True), str, NO_DOMAIN),
    NO_DOMAIN,
    get=lambda row, req: row["domain_id"] or None,
)
ROLE = declare(
    "role",
    ROLES,
    (*common_attributes(255), OPTIONS, _DOMAIN_ID),
    replace(CONVENTIONS, search=_search),
    create=_create,
    update=_update,
    delete=_delete,
)
OPS = build_crud_ops(ROLE, _is_visible_to_manager)
