"""Keystone's API conventions, shared by all identity resources: request bodies, attributes and routes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from functools import cache, partial
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.escaping import to_url_segment
from kilonova.embedded.database_access import MarkerNotFound, Row, Rows
from kilonova.embedded.identity.listing import build_search, list_resources, render_page
from kilonova.embedded.identity.model import Op, Request
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Conventions, Resource, When, get_caller
from kilonova.http.fields import Bool, Converted, Query, Str
from kilonova.http.views import ABSENT, Getter
from kilonova.sql.connection import Connection

ANY_QUERY = Query(open=True)
ID = Str(1, 64, pattern="^[a-zA-Z0-9-]+$")
NAME = Str(1, 255, pattern=r"\S")
SHORT_TEXT = Str(max=255, null=True)


class ResourceNotFound(NotFound):
    code, message = "not_found", "Could not find {name}: {id}."


class AttributeFixed(Invalid):
    code, message = "attribute_fixed", "The {name} of a resource cannot be changed."


class NameDiffersInCase(Conflict):
    code, message = "name_differs_in_case", "The name {name} differs only in case from the existing name {other}."


class BadExpiry(Invalid):
    code, message = "bad_expiry", "expires_at must be a time in the future, YYYY-MM-DDTHH:MM:SS in UTC."


def parse_expiry(text: str) -> datetime:
    """Parse the `expires_at` of a trust or an application credential. Raises BadExpiry, also for a UTC offset."""
    try:
        moment = datetime.fromisoformat(text.removesuffix("Z"))
    except ValueError:
        raise BadExpiry from None
    has_time = len(text.removesuffix("Z")) > len("YYYY-MM-DD") and text[8:11].strip("0123456789-") in ("T", " ")
    if moment.tzinfo is not None or not has_time or "W" in text or moment <= clock.utcnow():
        raise BadExpiry
    return moment


def check_unchanged(row: Row, changes: Row, *names: str) -> None:
    """Remove attributes that only a create request sets from an update's changes.

    Clients may repeat the current value. Raises AttributeFixed for another one.
    """
    for name in names:
        if changes.pop(name, row[name]) != row[name]:
            raise AttributeFixed(name=name)


def check_name_free(c: Connection, rows: Rows, row: Row, values: Row) -> None:
    """Raise NameDiffersInCase if a name is taken in another case, which Keystone's database treats as the same name.

    values: what a request sets on the row. The table's unique constraint refuses the very same name.
    """
    if "name" in values and (values is row or values["name"] != row["name"]):
        where = {"domain_id": row["domain_id"]} if "domain_id" in rows.table.c else {}
        for other in rows.find(c, where, _build_name_test(rows.table), name=values["name"]):
            if other["id"] != row["id"] and other["name"] != values["name"]:
                raise NameDiffersInCase(name=values["name"], other=other["name"])


@cache
def _build_name_test(table: sa.Table) -> sa.ColumnElement[bool]:
    return sa.func.lower(table.c.name) == sa.func.lower(sa.bindparam("name", type_=sa.String))


def not_found_factory(name: str) -> Callable[..., NotFound]:
    """Return a factory of ResourceNotFound errors for the resource type `name`."""
    return partial(ResourceNotFound, name=name)


def parse_body(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Convert an already validated request body to column values.

    Read-only attributes are ignored. Unknown keys are stored in the `extra` column.
    """
    named = {name: resource.named[name] for name in body if name in resource.named}
    values = {a.stored: body[name] for name, a in named.items() if a.is_settable(when) and a.stored in resource.columns}
    if when == "update" and body.get("id"):  # it is the resource's own, but counts as a change of an immutable one
        values["id"] = body["id"]
    if "extra" in resource.columns:
        rename = str.maketrans(":-", "__") if when == "create" else {}
        values["extra"] = {name.translate(rename): value for name, value in body.items() if name not in named}
        if body.get("description", "") is None:
            values["extra"]["description"] = None  # so that OPTIONAL_DESCRIPTION shows it
    return values


CONVENTIONS = Conventions(parse_body, build_search, render_page, new_id=ids.new_hex)
ENABLED = Attribute("enabled", Bool(strict=True), True)
DESCRIPTION = Attribute("description", Str(null=True), "")
OPTIONAL_DESCRIPTION = Attribute(
    "description", Str(null=True), get=lambda row, req: ABSENT if row["description"] is None else row["description"]
)
"""A description that responses have only if a request has set it."""


def declare_name(max_length: int) -> Attribute:
    """Return the attribute `name` of a domain, project, user or group, which loses the white space around it."""
    return Attribute("name", Converted(replace(NAME, max=max_length), str.strip), REQUIRED)


def declare(
    name: str,
    rows: Rows,
    attributes: tuple[Attribute, ...],
    conventions: Conventions = CONVENTIONS,
    links: Getter | None = None,
    **rules: Any,
) -> Resource:
    """Build the REST definition of an identity resource, deriving its JSON keys and URL paths from `name`.

    rows: its database table.
    attributes: a later one replaces an earlier one of the same name.
    links: a function that builds the resource's `links`, needed if its URL is not `/v3/<name>s/<id>`. Further keyword
        arguments are passed to `Resource`.
    """

    def build_links(row: Row, req: Request) -> Row:
        return {"self": f"{req.base_url}/v3/{name}s/{to_url_segment(row['id'])}"}

    given = (Attribute("id"), *attributes, Attribute("links", column="", get=links or build_links))
    return Resource(
        name,
        f"{name}s",
        rows,
        not_found_factory(name.replace("_", " ")),
        conventions,
        tuple({attribute.name: attribute for attribute in given}.values()),
        owned=False,
        **rules,
    )


@dataclass(frozen=True)
class Access:
    """Who may read and change the resources of one type.

    read, write: the policy rules; None allows every token.
    in_domain: readers and managers of a domain may also read and change its resources. Lists for a domain's token
        have only these.
    is_own: tells whether the caller may see the requested resource without the rule `read`.
    """

    read: str | None = "global_read"
    write: str = "global_admin"
    in_domain: bool = False
    is_own: Callable[[Request], bool] | None = None


def build_crud_ops(
    resource: Resource,
    query: Query,
    access: Access = Access(),  # noqa: B008 (frozen)
    given: handlers.ExtraValues = handlers.get_no_values,
) -> dict[str, Op]:
    """Return the operations `list`, `show`, `create`, `update` and `delete` of an identity resource.

    query: the filters of the list. given: a function that computes extra column values from the request.
    """

    def list_all(req: Request) -> Row:
        is_limited = access.in_domain and req.ctx.domain_id
        return list_resources(req, resource, {"domain_id": req.ctx.domain_id} if is_limited else {})

    def show(req: Request) -> Row:
        return {
            resource.name: handlers.render_many(req, resource, [crud.show(get_caller(req), resource, req.path["id"])])[
                0
            ]
        }

    def update(req: Request) -> Any:
        if req.body[resource.name].get("id") not in (None, req.path["id"]):
            raise AttributeFixed(name="id")
        return handlers.build_update_handler(resource, given)(req)

    path, item = f"/v3/{resource.plural}", f"/v3/{resource.plural}/{{id}}"
    create, delete = handlers.build_create_handler(resource, given), handlers.build_delete_handler(resource)
    new, changes = resource.body("create", open=True), resource.body("update", open=True, min=1)
    ops = {
        "list": Op("GET", path, list_all, policy=access.read, query=query, faults={MarkerNotFound: 404}),
        "show": Op("GET", item, show, policy=access.read),
        "create": Op("POST", path, create, policy=access.write, body=new, ok=201, errors=(409,)),
        "update": Op("PATCH", item, update, policy=access.write, body=changes, errors=(409,)),
        "delete": Op("DELETE", item, delete, policy=access.write, ok=204),
    }
    return {name: _widen_access(op, resource, access) for name, op in ops.items()}


def add_extra(op: Op, resource: Resource) -> Op:
    """Return an update operation whose response repeats the extra attributes in `extra`, for users and projects."""
    known = {attribute.name for attribute in resource.attributes if attribute is not OPTIONAL_DESCRIPTION}

    def handler(req: Request) -> Row:
        document = op.handler(req)[resource.name]
        return {resource.name: document | {"extra": {name: document[name] for name in document.keys() - known}}}

    return replace(op, handler=handler)


def _widen_access(op: Op, resource: Resource, access: Access) -> Op:
    """Return the operation with a policy check that also admits the callers that `access` adds to its rule."""
    is_own = access.is_own if op.method == "GET" and op.query is None else None
    if op.policy is None or not (access.in_domain or is_own):
        return op
    rule, role = op.policy, "reader" if op.method == "GET" else "manager"

    def handler(req: Request) -> Any:
        if not (is_own and is_own(req)):
            authorize_in_domain(req, rule, role, _find_domain_id(req, resource) if access.in_domain else None)
        return op.handler(req)

    return replace(op, handler=handler, policy=None, also=(rule,))


def _find_domain_id(req: Request, resource: Resource) -> str | None:
    """Return the domain that a request with a domain's token acts on. A create request must name it."""
    if req.ctx.domain_id and "id" in req.path:
        with req.api.database.read() as c:
            return (resource.rows.get(c, req.path["id"]) or {}).get("domain_id")
    domain_id: str | None = req.body[resource.name].get("domain_id") if req.op.body else req.ctx.domain_id
    return domain_id
