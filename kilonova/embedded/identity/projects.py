"""The projects API (list, show, create, update, delete), and the projects available to a user."""

from __future__ import annotations

from dataclasses import replace

from kilonova.core.errors import Forbidden
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants, project_tree
from kilonova.embedded.identity.api_conventions import (
    DESCRIPTION,
    ENABLED,
    ID,
    NAME,
    Access,
    build_crud_ops,
    check_name_free,
    check_unchanged,
    declare,
    declare_name,
    not_found_factory,
)
from kilonova.embedded.identity.delegation import remove_trusts
from kilonova.embedded.identity.listing import BOOLEAN, TAG_FILTERS, build_query, list_resources
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.options import OPTIONS, check_mutable, merge_options
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.identity.tables import CREDENTIALS, DEFAULT_DOMAIN, DOMAINS, LIMITS, PROJECTS, USERS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.http.fields import UUID, Arr, Bool, Str, nullable
from kilonova.sql.connection import Connection

DOMAIN_ID = Attribute("domain_id", ID)
TAGS = Attribute(
    "tags", Arr(Str(1, 255, pattern="^[^,/]*$"), max=80, unique=True), [], get=lambda row, req: row["tags"] or []
)
SHORT_NAME = replace(NAME, max=64)
QUERY = build_query(
    "marker", *TAG_FILTERS, parent_id=UUID, domain_id=ID, enabled=BOOLEAN, name=SHORT_NAME, is_domain=BOOLEAN
)
ACCESS = Access("read", "admin_required", in_domain=True, is_own=lambda req: req.ctx.project_id == req.path["id"])


class HasSubprojects(Forbidden):
    code, message = "has_subprojects", "Cannot delete the project {id}: delete the projects below it first."


def get_domain_values(req: Request, name: str) -> Row:
    """Return the `domain_id` value for a create request, or `{}` for an update, which cannot change it.

    It is the domain of the token's scope by default, or else the default domain. name: the resource's key in the body.
    """
    domain_id = req.body[name].get("domain_id") or req.ctx.domain_id or DEFAULT_DOMAIN
    return {"domain_id": domain_id} if req.op.method == "POST" else {}


def check_domain(c: Connection, row: Row) -> None:
    """Raise ResourceNotFound if the row's `domain_id` does not exist."""
    if DOMAINS.get(c, row["domain_id"]) is None:
        raise not_found_factory("domain")(id=row["domain_id"])


def _create(c: Connection, caller: Caller, row: Row) -> None:
    row["parent_id"] = row["parent_id"] or row["domain_id"]
    project_tree.check_new(c, row)
    check_name_free(c, PROJECTS, row, row)
    PROJECT.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_name_free(c, PROJECTS, row, changes)
    merge_options(row, changes)
    check_unchanged(row, changes, "domain_id")
    project_tree.check_update(c, row, changes)
    if not changes.get("enabled", True):
        revoke_all(c, project_id=row["id"])
    caller.events.append(Revocation(project_id=row["id"]))


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    check_mutable(row)
    if PROJECTS.any(c, {"parent_id": row["id"]}):
        raise HasSubprojects(id=row["id"])
    remove_projects(c, [row["id"]])
    caller.events.append(Revocation(project_id=row["id"]))


def remove_projects(connection: Connection, keys: list[str]) -> None:
    """Delete projects with their role assignments, application credentials, trusts, limits and tokens."""
    remove_trusts(connection, {"project_id": keys})
    grants.remove_targets(connection, "project", keys)
    CREDENTIALS.delete(connection, {"project_id": keys})
    LIMITS.delete(connection, {"project_id": keys})
    USERS.update(connection, {"default_project_id": keys}, {"default_project_id": None})
    revoke_all(connection, project_id=keys)
    PROJECTS.delete(connection, {"id": keys})


def list_user_projects(req: Request, user_id: str) -> Row:
    """Return the list response with the projects on which a user has a role.

    They are sorted by name, because dashboards log in to the first project.
    """
    with req.api.database.read() as connection:
        keys = grants.list_target_ids(connection, user_id, "project")
    return list_resources(req, PROJECT, {"id": keys}, by_name=True)


def authorize_for_user(req: Request) -> None:
    """Check that the caller may read the user in the URL path. Raises NotAuthorized or ResourceNotFound."""
    with req.api.database.read() as connection:
        user = USERS.get(connection, req.path["user_id"])
    if req.ctx.user_id != req.path["user_id"]:
        authorize_in_domain(req, "read", "reader", user["domain_id"] if user else None)
    if user is None:
        raise not_found_factory("user")(id=req.path["user_id"])


_ATTRIBUTES = (
    declare_name(64),
    DESCRIPTION,
    ENABLED,
    Attribute("domain_id", nullable(ID)),
    Attribute("parent_id", nullable(ID)),
    TAGS,
    OPTIONS,
    Attribute("is_domain", Bool(strict=True), column="", get=lambda row, req: False),
)
PROJECT = declare("project", PROJECTS, _ATTRIBUTES, create=_create, update=_update, delete=_delete)
CRUD_OPS = build_crud_ops(PROJECT, QUERY, ACCESS, lambda req: get_domain_values(req, "project"))
"""The operations on projects that are not domains; `domains` serves them together with the others."""
OPS = (
    Op("GET", "/v3/users/{user_id}/projects", lambda req: list_user_projects(req, req.path["user_id"]),
       target=authorize_for_user, also=("read",), query=build_query("domain_id", "enabled", "name")),
)  # fmt: skip
