"""The domains API: list, show, create, update, delete. A domain must be disabled before it is deleted.

As in Keystone, the projects API also serves each domain, as a project with `is_domain`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from kilonova.core.errors import Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants, projects
from kilonova.embedded.identity.api_conventions import (
    ENABLED,
    NOTHING,
    AttributeFixed,
    build_crud_ops,
    common_attributes,
    declare,
    is_flag_set,
)
from kilonova.embedded.identity.groups import remove_group
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.options import OPTIONS, check_mutable, merge_options
from kilonova.embedded.identity.projects import TAGS, remove_project
from kilonova.embedded.identity.roles import remove_role
from kilonova.embedded.identity.tables import DOMAINS, GROUPS, LIMITS, PROJECTS, ROLES, USERS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.identity.users import remove_user
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.sql.connection import Connection

_CONTENTS = ((USERS, remove_user), (GROUPS, remove_group), (PROJECTS, remove_project), (ROLES, remove_role))
_PARENTS = ("domain_id", "parent_id")


class DomainHasParent(Invalid):
    code, message = "domain_has_parent", "A project with is_domain has neither a domain_id nor a parent_id."


class DomainEnabled(Forbidden):
    code, message = "domain_enabled", "Cannot delete a domain that is enabled, please disable it first."


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    merge_options(row, changes)
    if not changes.get("enabled", True):
        for user in USERS.find(c, {"domain_id": row["id"]}):
            revoke_all(c, user_id=user["id"])
        for project in PROJECTS.find(c, {"domain_id": row["id"]}):
            revoke_all(c, project_id=project["id"])
        revoke_all(c, domain_id=row["id"])
    caller.events.append(Revocation())


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["enabled"]:
        raise DomainEnabled
    check_mutable(row)
    for rows, remove in _CONTENTS:
        for member in rows.find(c, {"domain_id": row["id"]}):
            remove(c, member["id"])
    grants.remove_target(c, "domain", row["id"])
    LIMITS.delete(c, {"domain_id": row["id"]})
    revoke_all(c, domain_id=row["id"])
    DOMAINS.delete(c, row["id"])
    caller.events.append(Revocation())


def _is_own_domain(req: Request) -> bool:
    """Return whether the request is for the domain of the caller's user or project.

    Clients look that domain up at login.
    """
    return req.path["id"] in (req.ctx.user_domain_id, req.ctx.project_domain_id)


def _is_for_domain(req: Request) -> bool:
    """Return whether a request to the projects API is about domains. Raises DomainHasParent or AttributeFixed."""
    body = req.body["project"] if req.op.body else {}
    if "id" in req.path:
        with req.api.database.read() as c:
            is_domain = DOMAINS.get(c, req.path["id"]) is not None
        if body.get("is_domain") not in (None, is_domain):
            raise AttributeFixed(name="is_domain")
    else:
        is_domain = bool(body.get("is_domain")) if req.op.body else is_flag_set(req, "is_domain")
    if is_domain and any(body.get(name) for name in _PARENTS):
        raise DomainHasParent
    return is_domain


def _combine(of_projects: Op, of_domains: Op) -> Op:
    """Return an operation of the projects API that serves both ordinary projects and domains."""

    def handler(req: Request) -> Any:
        return (of_domains if _is_for_domain(req) else of_projects).handler(req)

    return replace(of_projects, handler=handler)


_ATTRIBUTES = (*common_attributes(64), ENABLED, TAGS, OPTIONS)
DOMAIN = declare("domain", DOMAINS, _ATTRIBUTES, update=_update, delete=_delete)
_AS_PROJECT = declare(
    "project",
    DOMAINS,
    (*_ATTRIBUTES, *(Attribute(name, column="") for name in _PARENTS), Attribute("is_domain", default=True, column="")),
    filters=dict.fromkeys(_PARENTS, lambda values: NOTHING),
    update=_update,
    delete=_delete,
)
OPS = (
    *build_crud_ops(DOMAIN, _is_own_domain),
    *map(_combine, projects.CRUD_OPS, build_crud_ops(_AS_PROJECT)),
)
