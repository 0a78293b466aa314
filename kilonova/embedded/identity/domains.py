"""The domains API: list, show, create, update, delete. A domain must be disabled before it is deleted.

As in Keystone, the projects API also serves each domain, as a project with `is_domain`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from kilonova.core.errors import Forbidden, Invalid
from kilonova.embedded.database_access import Duplicate, Row
from kilonova.embedded.identity import grants, project_tree, projects
from kilonova.embedded.identity.api_conventions import (
    ANY_QUERY,
    DESCRIPTION,
    ENABLED,
    SHORT_TEXT,
    Access,
    AttributeFixed,
    add_extra,
    build_crud_ops,
    check_name_free,
    declare,
    declare_name,
)
from kilonova.embedded.identity.groups import remove_groups
from kilonova.embedded.identity.listing import BOOLEAN, NOTHING, build_query, is_true, list_resources, render_list
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.options import OPTIONS, check_mutable, merge_options
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.identity.projects import SHORT_NAME, TAGS, remove_projects
from kilonova.embedded.identity.roles import remove_roles
from kilonova.embedded.identity.tables import DOMAINS, GROUPS, LIMITS, PROJECTS, ROLES, USERS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.identity.users import remove_users
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.http.fields import Str
from kilonova.sql.connection import Connection

_CONTENTS = ((USERS, remove_users), (GROUPS, remove_groups), (PROJECTS, remove_projects), (ROLES, remove_roles))
_PARENTS = ("domain_id", "parent_id")
_BATCH_SIZE = 1000


class DomainNameReserved(Invalid):
    code, message = "domain_name_reserved", "Keystone reserves the name Federated; choose another."


class DomainHasParent(Invalid):
    code, message = "domain_has_parent", "A project with is_domain has neither a domain_id nor a parent_id."


class DomainEnabled(Forbidden):
    code, message = "domain_enabled", "Cannot delete a domain that is enabled, please disable it first."


def _check_name(values: Row) -> None:
    if values.get("name", "").lower() == "federated":
        raise DomainNameReserved


def _get_requested_id(req: Request) -> Row:
    return {"requested_id": req.body["domain"].get("explicit_domain_id")} if req.op.method == "POST" else {}


def _create(c: Connection, caller: Caller, row: Row) -> None:
    _check_name(row)
    row["id"] = row.get("requested_id") or row["id"]
    if PROJECTS.get(c, row["id"]):
        raise Duplicate
    check_name_free(c, DOMAINS, row, row)
    DOMAIN.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_name_free(c, DOMAINS, row, changes)
    _check_name(changes)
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
    for protected in (row, *PROJECTS.find(c, {"domain_id": row["id"]})):
        check_mutable(protected)
    for rows, remove in _CONTENTS:
        keys = [member["id"] for member in rows.find(c, {"domain_id": row["id"]})]
        for start in range(0, len(keys), _BATCH_SIZE):
            remove(c, keys[start : start + _BATCH_SIZE])
    grants.remove_targets(c, "domain", [row["id"]])
    LIMITS.delete(c, {"domain_id": row["id"]})
    revoke_all(c, domain_id=row["id"])
    DOMAINS.delete(c, row["id"])
    caller.events.append(Revocation())


def _list(req: Request) -> Row:
    authorize_in_domain(req, "read", "reader", req.ctx.domain_id)
    return list_resources(req, DOMAIN, {"id": req.ctx.domain_id} if req.ctx.domain_id else {})


def _list_as_projects(req: Request) -> Row:
    authorize_in_domain(req, "read", "reader", req.ctx.domain_id)
    return render_list(req, "projects", []) if req.ctx.domain_id else list_resources(req, _AS_PROJECT, {})


def _show_project(req: Request) -> Row:
    project = _AS_PROJECTS["show"].handler(req)["project"]
    return {"project": project | project_tree.build_views(req, projects.PROJECT, project)}


def _is_for_domain(req: Request) -> bool:
    """Return whether a request to the projects API is about domains. Raises an error if its body does not fit."""
    body = req.body["project"] if req.op.body else {}
    if "id" in req.path:
        with req.api.database.read() as c:
            is_domain = DOMAINS.get(c, req.path["id"]) is not None
        if body.get("is_domain") not in (None, is_domain):
            raise AttributeFixed(name="is_domain")
    else:
        is_domain = bool(body.get("is_domain")) if req.op.body else is_true(req.query.get("is_domain", ["0"])[0])
    if is_domain and "id" in req.path and body.get("parent_id"):
        raise project_tree.HierarchyForbidden(reason="a domain cannot get a parent")
    if is_domain and any(body.get(name) for name in _PARENTS):
        raise DomainHasParent
    return is_domain


def _combine(of_projects: Op, of_domains: Op) -> Op:
    """Return an operation of the projects API that serves both ordinary projects and domains."""

    def handler(req: Request) -> Any:
        return (of_domains if _is_for_domain(req) else of_projects).handler(req)

    return replace(of_projects, handler=handler)


_ATTRIBUTES = (declare_name(64), replace(DESCRIPTION, type=SHORT_TEXT), ENABLED, TAGS, OPTIONS)
_HOOKS: dict[str, Any] = {"create": _create, "update": _update, "delete": _delete}
_EXPLICIT_ID = Attribute("explicit_domain_id", Str(32, 32, pattern="^[0-9a-f]{32}$"), set="create", column="", at={})
DOMAIN = declare("domain", DOMAINS, (*_ATTRIBUTES, _EXPLICIT_ID), **_HOOKS)
_AS_PROJECT = declare(
    "project",
    DOMAINS,
    (*_ATTRIBUTES, *(Attribute(name, column="") for name in _PARENTS), Attribute("is_domain", default=True, column="")),
    filters=dict.fromkeys(_PARENTS, lambda values: NOTHING),
    **_HOOKS,
)
_OWN = build_crud_ops(
    DOMAIN,
    build_query("marker", enabled=BOOLEAN, name=SHORT_NAME),
    Access("read", is_own=lambda req: req.path["id"] in (req.ctx.domain_id, req.ctx.project_domain_id)),
    _get_requested_id,
)
_OF_DOMAINS = build_crud_ops(_AS_PROJECT, projects.QUERY, projects.ACCESS)
_OF_DOMAINS["list"] = replace(_OF_DOMAINS["list"], handler=_list_as_projects)
_AS_PROJECTS = {name: _combine(op, _OF_DOMAINS[name]) for name, op in projects.CRUD_OPS.items()}
OPS = (
    *(_OWN | {"list": replace(_OWN["list"], handler=_list, policy=None, also=("read",))}).values(),
    replace(_AS_PROJECTS["show"], handler=_show_project, query=ANY_QUERY),
    replace(
        add_extra(_AS_PROJECTS["update"], projects.PROJECT), body=projects.PROJECT.body("update", open=True)
    ),  # it may be empty
    *(_AS_PROJECTS[name] for name in ("list", "create", "delete")),
)
