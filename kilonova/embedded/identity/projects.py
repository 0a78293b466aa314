"""The projects API (list, show, create, update, delete), and the projects available to a user."""

from __future__ import annotations

from kilonova.core.errors import Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.api_conventions import (
    ANY_QUERY,
    ENABLED,
    MAX_TAGS,
    build_crud_ops,
    check_unchanged,
    common_attributes,
    declare,
    not_found_factory,
    render_list,
)
from kilonova.embedded.identity.delegation import remove_trusts
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.options import OPTIONS, check_mutable, merge_options
from kilonova.embedded.identity.policy import get_caller_token, get_user_target
from kilonova.embedded.identity.tables import CREDENTIALS, DOMAINS, LIMITS, PROJECTS, USERS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.http.fields import Arr, Bool, Str
from kilonova.sql.connection import Connection

DOMAIN_ID = Attribute("domain_id", Str(max=64, null=True))
TAGS = Attribute(
    "tags", Arr(Str(1, 255, pattern="^[^,/]*$"), max=MAX_TAGS, unique=True), [], get=lambda row, req: row["tags"] or []
)


class ParentInOtherDomain(Invalid):
    code, message = "parent_in_other_domain", "The parent {parent_id} is not in the project's domain, {domain_id}."


class HasSubprojects(Forbidden):
    code, message = "has_subprojects", "Cannot delete the project {id}: delete the projects below it first."


def get_default_domain_id(req: Request) -> str:
    """Return the default domain id for new resources: the domain of the token's scope, or else of its user."""
    token = get_caller_token(req)
    if token.domain is not None:
        return str(token.domain["id"])
    return str(token.project["domain_id"] if token.project else token.user["domain_id"])


def get_domain_values(req: Request, name: str) -> Row:
    """Return the `domain_id` value for a create request, or `{}` for an update, which cannot change it.

    name: the resource's key in the request body.
    """
    return (
        {"domain_id": req.body[name].get("domain_id") or get_default_domain_id(req)} if req.op.method == "POST" else {}
    )


def check_domain(c: Connection, row: Row) -> None:
    """Raise ResourceNotFound if the row's `domain_id` does not exist."""
    if DOMAINS.get(c, row["domain_id"]) is None:
        raise not_found_factory("domain")(id=row["domain_id"])


def _create(c: Connection, caller: Caller, row: Row) -> None:
    check_domain(c, row)
    row["parent_id"] = row["parent_id"] or row["domain_id"]
    if row["parent_id"] != row["domain_id"]:
        parent = PROJECTS.get(c, row["parent_id"], lock=True)
        if parent is None:
            raise not_found_factory("project")(id=row["parent_id"])
        if parent["domain_id"] != row["domain_id"]:
            raise ParentInOtherDomain(parent_id=row["parent_id"], domain_id=row["domain_id"])
    PROJECT.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    merge_options(row, changes)
    check_unchanged(row, changes, "domain_id", "parent_id")
    if not changes.get("enabled", True):
        revoke_all(c, project_id=row["id"])
    caller.events.append(Revocation(project_id=row["id"]))


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    check_mutable(row)
    if PROJECTS.any(c, {"parent_id": row["id"]}):
        raise HasSubprojects(id=row["id"])
    remove_project(c, row["id"])
    caller.events.append(Revocation(project_id=row["id"]))


def remove_project(connection: Connection, project_id: str) -> None:
    """Delete a project with its role assignments, application credentials, trusts, limits and tokens."""
    remove_trusts(connection, {"project_id": project_id})
    grants.remove_target(connection, "project", project_id)
    CREDENTIALS.delete(connection, {"project_id": project_id})
    LIMITS.delete(connection, {"project_id": project_id})
    USERS.update(connection, {"default_project_id": project_id}, {"default_project_id": None})
    revoke_all(connection, project_id=project_id)
    PROJECTS.delete(connection, project_id)


def _list_accessible(connection: Connection, user_id: str, kind: str) -> list[Row]:
    """Return the enabled projects or domains on which the user has a role.

    They are sorted by name, because dashboards log in to the first project.
    """
    rows = {"project": PROJECTS, "domain": DOMAINS}[kind]
    targets = rows.find(connection, {"id": grants.list_target_ids(connection, user_id, kind), "enabled": True})
    return sorted(targets, key=lambda row: (row["name"], row["id"]))


def list_user_projects(req: Request, user_id: str) -> Row:
    """Return the list response with the enabled projects on which a user has a role."""
    with req.api.database.read() as connection:
        rows = _list_accessible(connection, user_id, "project")
    filters = {name: values for name, values in req.query.items() if name in ("name", "domain_id")}
    rows = [row for row in rows if all(row[name] in values for name, values in filters.items())]
    return render_list(req, "projects", handlers.render_many(req, PROJECT, rows))


def list_accessible_domains(req: Request) -> list[Row]:
    """Return the enabled domains on which the caller has a role."""
    with req.api.database.read() as connection:
        return _list_accessible(connection, str(req.ctx.user_id), "domain")


_ATTRIBUTES = (
    *common_attributes(64),
    ENABLED,
    DOMAIN_ID,
    Attribute("parent_id", Str(max=64, null=True)),
    TAGS,
    OPTIONS,
    Attribute("is_domain", Bool(strict=True, null=True), column="", get=lambda row, req: False),
)
PROJECT = declare("project", PROJECTS, _ATTRIBUTES, create=_create, update=_update, delete=_delete)
CRUD_OPS = build_crud_ops(
    PROJECT, lambda req: req.ctx.project_id == req.path["id"], lambda req: get_domain_values(req, "project")
)
"""The operations on projects that are not domains; `domains` serves them together with the others."""
OPS = (
    Op("GET", "/v3/users/{user_id}/projects", lambda req: list_user_projects(req, req.path["user_id"]),
       policy="read_or_owner", target=get_user_target, query=ANY_QUERY),
)  # fmt: skip
