"""The roles API: global roles, and roles that belong to a domain."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from kilonova.core.errors import Conflict, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.api_conventions import (
    ID,
    NAME,
    SHORT_TEXT,
    Access,
    build_crud_ops,
    check_name_free,
    check_unchanged,
    declare,
)
from kilonova.embedded.identity.listing import build_query, list_resources
from kilonova.embedded.identity.model import Request, Revocation
from kilonova.embedded.identity.options import OPTIONS, check_mutable, get_options, merge_options
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.identity.projects import check_domain
from kilonova.embedded.identity.tables import CREDENTIALS, GRANTS, NO_DOMAIN, ROLES
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller
from kilonova.http.fields import AnyOf, Arr, Converted, nullable, wrap
from kilonova.sql.connection import Connection

ROLE_REFERENCES = Arr(AnyOf(wrap("id", ID), wrap("name", NAME)))
"""The `roles` of a new trust or application credential: each has either an id or a name."""


class RoleRepeated(Conflict):
    code, message = "role_repeated", "The list of roles has a role twice."


class RoleAmbiguous(Invalid):
    code, message = "role_ambiguous", "Several roles have the name {name}; use the id."


def is_assignable_by_manager(role: Row) -> bool:
    """Return whether the manager of a domain may assign the role."""
    return role["name"] in ("manager", "member", "reader")


def summarize_role(role: Row) -> Row:
    """Return a global role without its links, as application credentials and the tokens of trusts show it."""
    return {name: role[name] for name in ("id", "name", "description")} | {
        "domain_id": None,
        "options": get_options(role),
    }


def _is_visible(req: Request) -> bool:
    """Return whether the caller may see the role although the rule `global_read` refuses, as for a domain's token."""
    with req.api.database.read() as connection:
        row = ROLES.get(connection, req.path["id"])
    if row is None or row["domain_id"] != NO_DOMAIN:
        return row is None  # everybody may learn that a role does not exist
    return req.allowed("read") or ("manager" in req.ctx.roles and is_assignable_by_manager(row))


def _list(req: Request) -> Row:
    """List the global roles, or those of the domain that the query names."""
    if "domain_id" in req.query:
        req.authorize("global_read")
        return list_resources(req, ROLE, {})
    authorize_in_domain(req, "read", "manager", req.ctx.domain_id)
    return list_resources(req, ROLE, {"domain_id": NO_DOMAIN})


def resolve_role_ids(c: Connection, references: Iterable[Row]) -> list[str]:
    """Return the ids of the roles in a `ROLE_REFERENCES` list; only names are looked up.

    Raises ResourceNotFound for an unknown name, RoleAmbiguous or RoleRepeated.
    """
    named: dict[str, list[str]] = {}
    for role in ROLES.find(c):
        named.setdefault(role["name"], []).append(role["id"])
    role_ids: list[str] = []
    for reference in references:
        found = [reference["id"]] if "id" in reference else named.get(reference["name"], [])
        if len(found) != 1:
            raise RoleAmbiguous(name=reference["name"]) if found else ROLE.missing(id=reference["name"])
        role_ids += found
    if len(set(role_ids)) < len(role_ids):
        raise RoleRepeated
    return role_ids


def remove_roles(c: Connection, keys: list[str]) -> None:
    """Delete roles with their assignments, and the application credentials of their holders on those projects."""
    for grant in GRANTS.find(c, {"role_id": keys, "target_kind": ["project", grants.BELOW["project"]]}):
        CREDENTIALS.delete(c, {"user_id": grant["user_id"], "project_id": grant["target_id"]})
    grants.remove_grants(c, {"role_id": keys})
    ROLES.delete(c, {"id": keys})


def _create(c: Connection, caller: Caller, row: Row) -> None:
    if row["domain_id"] != NO_DOMAIN:
        check_domain(c, row)
    check_name_free(c, ROLES, row, row)
    ROLE.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_name_free(c, ROLES, row, changes)
    merge_options(row, changes)
    check_unchanged(row, changes, "domain_id")
    caller.events.append(Revocation())  # implied roles depend on the role's name


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    check_mutable(row)
    remove_roles(c, [row["id"]])
    caller.events.append(Revocation())


_DOMAIN_ID = Attribute(
    "domain_id",
    Converted(nullable(ID), str, NO_DOMAIN),
    NO_DOMAIN,
    get=lambda row, req: row["domain_id"] or None,
)
ROLE = declare(
    "role",
    ROLES,
    (Attribute("name", NAME, REQUIRED), Attribute("description", SHORT_TEXT), OPTIONS, _DOMAIN_ID),
    create=_create,
    update=_update,
    delete=_delete,
)
_CRUD = build_crud_ops(ROLE, build_query(name=NAME, domain_id=ID), Access(is_own=_is_visible))
OPS = tuple((_CRUD | {"list": replace(_CRUD["list"], handler=_list, policy=None, also=("read",))}).values())
