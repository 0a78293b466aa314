"""Keystone's unified limits API with the flat model: registered (default) limits and per-project limits."""

from __future__ import annotations

from typing import Any

from kilonova.core.errors import Forbidden, Invalid
from kilonova.embedded.database_access import Duplicate, Row
from kilonova.embedded.identity.api_conventions import ID, NAME, SHORT_TEXT, declare
from kilonova.embedded.identity.listing import build_query, list_resources
from kilonova.embedded.identity.model import Op, Request
from kilonova.embedded.identity.tables import (
    DEFAULT_ENDPOINTS,
    DOMAINS,
    LIMITS,
    PROJECTS,
    REGIONS,
    REGISTERED_LIMITS,
    SERVICES,
)
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Handler, Resource, get_caller
from kilonova.http.fields import Arr, Int, Query, Str, wrap
from kilonova.sql.connection import Connection

_MODEL = {
    "name": "flat",
    "description": "Limit enforcement and validation does not take project hierarchy into consideration.",
}


class UnknownReference(Invalid):
    code, message = "unknown_reference", "The {noun} {id} does not exist."


class NotRegistered(Forbidden):
    code = "limit_not_registered"
    message = "There is no registered limit for {resource_name} of service {service_id} in that region."


class LimitInUse(Forbidden):
    code, message = "limit_in_use", "The registered limit has limits of projects and cannot be changed or deleted."


def _check_references(c: Connection, row: Row) -> None:
    for noun, rows in (("service", SERVICES), ("region", REGIONS), ("project", PROJECTS), ("domain", DOMAINS)):
        key = row.get(f"{noun}_id")
        if key is not None and rows.get(c, key) is None:
            raise UnknownReference(noun=noun, id=key)


def remove_limits(c: Connection, where: Row) -> None:
    """Delete the registered limits and project limits of a deleted service or region."""
    LIMITS.delete(c, where)
    REGISTERED_LIMITS.delete(c, where)


def _insert_new(c: Connection, resource: Resource, row: Row, unique: tuple[str, ...]) -> None:
    _check_unique(c, resource, row, unique)
    resource.insert(c, row)


def _check_unique(c: Connection, resource: Resource, row: Row, unique: tuple[str, ...]) -> None:
    # A unique constraint would not do: it treats NULLs as distinct, and here they must compare equal.
    if resource.rows.find(c, {name: row[name] for name in unique}):
        raise Duplicate(f"The {resource.name.replace('_', ' ')} for {row['resource_name']} already exists.")


# -- registered limits -------------------------------------------------------------------------------------------


def _register(c: Connection, caller: Caller, row: Row) -> None:
    _check_references(c, row)
    _insert_new(c, REGISTERED, row, _KEY_COLUMNS)


def _change_registered(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    _check_references(c, changes)
    _check_not_in_use(c, row)
    if changes.keys() & _KEY_COLUMNS:  # Keystone also refuses the limit's own values
        _check_unique(c, REGISTERED, row | changes, _KEY_COLUMNS)


def _delete_registered(c: Connection, caller: Caller, row: Row) -> None:
    _check_not_in_use(c, row)
    REGISTERED_LIMITS.delete(c, row["id"])


def _check_not_in_use(c: Connection, row: Row) -> None:
    limits = LIMITS.find(c, {"service_id": row["service_id"], "resource_name": row["resource_name"]})
    regions = {limit["region_id"] for limit in limits}
    if any(_find_registered_id(c, row | {"region_id": region}) == row["id"] for region in regions):
        raise LimitInUse


def _find_registered_id(c: Connection, limit: Row) -> str | None:
    """Return the id of the registered limit that a project's limit overrides, if there is one.

    Keystone requires the same region in both. Bootstrap registers the image service's limits without a region, and
    Terraform always sends one, so these limits also count as registered in the deployment's region.
    """
    key = {name: limit[name] for name in _KEY_COLUMNS}
    found = REGISTERED_LIMITS.find(c, key)
    if not found and DEFAULT_ENDPOINTS.any(
        c, {"type": "image"} | {name: key[name] for name in ("service_id", "region_id")}
    ):
        found = REGISTERED_LIMITS.find(c, key | {"region_id": None})
    return found[0]["id"] if found else None


# -- limits of projects ------------------------------------------------------------------------------------------


def _create(c: Connection, caller: Caller, row: Row) -> None:
    if (row["project_id"] is None) == (row["domain_id"] is None):
        raise UnknownReference(noun="project or domain", id="(exactly one is needed)")
    if row["project_id"] and DOMAINS.get(c, row["project_id"]):
        row["project_id"], row["domain_id"] = None, row["project_id"]
    _check_references(c, row)
    if _find_registered_id(c, row) is None:
        raise NotRegistered(**row)
    _insert_new(c, LIMIT, row, (*_KEY_COLUMNS, "project_id", "domain_id"))


def _is_own(req: Request, c: Connection, limit: Row) -> bool:
    """Return whether a limit is of the token's project, or of its domain or a project in that."""
    if not req.ctx.domain_id:
        return limit["project_id"] is not None and limit["project_id"] == req.ctx.project_id
    owner = PROJECTS.get(c, limit["project_id"]) if limit["project_id"] else limit
    return owner is not None and owner["domain_id"] == req.ctx.domain_id


def _list(req: Request) -> Row:
    """List limits: readers and services see all, other callers only their own."""
    if req.allowed("service_or_read"):
        return list_resources(req, LIMIT, {})
    if not req.ctx.domain_id:
        return list_resources(req, LIMIT, {"project_id": [req.ctx.project_id] if req.ctx.project_id else []})
    with req.api.database.read() as c:
        own = [limit["id"] for limit in LIMITS.find(c) if _is_own(req, c, limit)]
    return list_resources(req, LIMIT, {"id": own})


def _show(req: Request) -> Row:
    """Show a limit. Readers may see any limit, other callers only their own."""
    with req.api.database.read() as c:
        limit = LIMITS.get(c, req.path["id"])
        if limit is None or not _is_own(req, c, limit):
            req.authorize("read")
    return handlers.render_one(req, LIMIT, crud.show(get_caller(req), LIMIT, req.path["id"]))


# -- declarations ------------------------------------------------------------------------------------------------

_KEY_COLUMNS = ("service_id", "region_id", "resource_name")
_NUMBER = Int(-1, 2147483647, strict=True)
_FILTERS = {"service_id": Str(format="uuid"), "region_id": Str(1, 255), "resource_name": NAME}
REGISTERED = declare(
    "registered_limit",
    REGISTERED_LIMITS,
    (
        Attribute("service_id", Str(1, 64), REQUIRED),
        Attribute("region_id", Str(1, 255, null=True)),
        Attribute("resource_name", NAME, REQUIRED),
        Attribute("default_limit", _NUMBER, REQUIRED),
        Attribute("description", SHORT_TEXT),
    ),
    create=_register,
    update=_change_registered,
    delete=_delete_registered,
)
LIMIT = declare(
    "limit",
    LIMITS,
    (
        Attribute("service_id", Str(1, 64), REQUIRED, set="create"),
        Attribute("region_id", Str(1, 255, null=True), set="create"),
        Attribute("resource_name", NAME, REQUIRED, set="create"),
        Attribute("resource_limit", _NUMBER, REQUIRED),
        Attribute("description", SHORT_TEXT),
        Attribute("project_id", ID, set="create"),
        Attribute("domain_id", ID, set="create"),
    ),
    create=_create,
)


def _build_ops(resource: Resource, list_all: Handler, show: Handler, query: Query) -> tuple[Op, ...]:
    """Return the API operations for registered limits or project limits, which are created in bulk."""

    def create(req: Request) -> Any:
        rows = crud.create(get_caller(req), resource, req.body[resource.plural])
        return {resource.plural: handlers.render_many(req, resource, rows)}

    path, admin = f"/v3/{resource.plural}", "global_admin"
    item_path, body = path + "/{id}", wrap(resource.plural, Arr(resource.members("create"), min=1))
    return (
        Op("GET", path, list_all, query=query),
        Op("GET", item_path, show),
        Op("POST", path, create, policy=admin, body=body, ok=201, errors=(409,)),
        Op(
            "PATCH",
            item_path,
            handlers.build_update_handler(resource),
            policy=admin,
            body=resource.body("update"),
            errors=(409,),
        ),
        Op("DELETE", item_path, handlers.build_delete_handler(resource), policy=admin, ok=204),
    )


OPS = (
    *_build_ops(
        REGISTERED,
        handlers.build_list_handler(REGISTERED),
        handlers.build_show_handler(REGISTERED),
        build_query(**_FILTERS),
    ),
    Op("GET", "/v3/limits/model", lambda req: {"model": _MODEL}),
    *_build_ops(LIMIT, _list, _show, build_query(**_FILTERS, project_id=ID, domain_id=ID)),
)
