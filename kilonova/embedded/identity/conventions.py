"""Conventions of all resources of the identity service, after Keystone's API: bodies, lists, operations."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.core.errors import NotFound
from kilonova.embedded.identity.model import Op, Request
from kilonova.embedded.list_queries import Conditions, Term, columns_are, condition
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import (
    REQUIRED,
    Attribute,
    Caller,
    Conventions,
    Page,
    Resource,
    Search,
    When,
)
from kilonova.embedded.store import Row, Rows
from kilonova.http.fields import Bool, Query, Str
from kilonova.http.views import Getter
from kilonova.sql.json_search import array_contains

ANY_QUERY = Query(open=True)
MOST_TAGS = 80
"""Tags of one project."""


class ResourceNotFound(NotFound):
    code, message = "not_found", "Could not find {name}: {id}."


def missing(name: str) -> Callable[..., NotFound]:
    """Make the error for a resource of this name that is not there."""
    return partial(ResourceNotFound, name=name)


def accept(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Columns and values of a body, which the operation's row has checked.

    Ignores attributes that only the service sets. Stores members that are no attributes in `extra`.
    """
    named = {name: resource.named[name] for name in body if name in resource.named}
    values = {a.stored: body[name] for name, a in named.items() if a.settable(when) and a.stored in resource.columns}
    if "extra" in resource.columns:
        values["extra"] = {name: value for name, value in body.items() if name not in named}
        if values.get("description", "") is None:
            values["description"] = ""
    return values


def search(req: Request, caller: Caller, resource: Resource) -> Search:
    """All resources that the query asks for: every attribute is a filter, and unknown arguments are ignored."""
    asked = {name: values for name, values in req.query.items() if name in resource.named and name != "tags"}
    tags = {tag for text in req.query.get("tags", ()) for tag in text.split(",")}
    return Search(columns_are(resource.rows.conditions(asked)) & _have_tags(resource, tags))


def _have_tags(resource: Resource, tags: set[str]) -> Conditions:
    if len(tags) > (MOST_TAGS if "tags" in resource.columns else 0):
        return condition("test", sa.false())
    terms = tuple(_has_tag(resource.rows.table.c.tags, place) for place in range(len(tags)))
    return Conditions(terms, {f"tag_{place}": tag for place, tag in enumerate(tags)})


@lru_cache
def _has_tag(column: sa.Column[Any], place: int) -> Term:
    return Term("test", array_contains(column, sa.bindparam(f"tag_{place}", type_=sa.String)))


def document(req: Request, resource: Resource, shown: list[Row], found: Page) -> Row:
    """The body of an answer with a list."""
    return listed(req, resource.plural, shown)


def listed(req: Request, plural: str, objects: list[Any]) -> Row:
    """A list with its links."""
    here, query = f"{req.base_url}{req.path_info}", req.environ.get("QUERY_STRING")
    return {plural: objects, "links": {"next": None, "self": f"{here}?{query}" if query else here, "previous": None}}


CONVENTIONS = Conventions(accept, search, document, new_id=ids.new_hex)
ENABLED = Attribute("enabled", Bool(strict=True), True)


def named(longest: int) -> tuple[Attribute, ...]:
    """Attributes of every resource with a name of at most so many characters."""
    return (
        Attribute("name", Str(1, longest), REQUIRED),
        Attribute("description", Str(null=True), ""),
        Attribute("options", default={}, column=""),
        Attribute("password", column="", at={}),
    )


def declare(
    name: str,
    rows: Rows,
    attributes: tuple[Attribute, ...],
    conventions: Conventions = CONVENTIONS,
    links: Getter | None = None,
    **rules: Any,
) -> Resource:
    """Return the declaration of a resource, whose keys and paths follow from its name.

    links: shows its address where that is not `/v3/<name>s/<id>`. rules: as `Resource` has them.
    """

    def address(row: Row, req: Request) -> Row:
        return {"self": f"{req.base_url}/v3/{name}s/{row['id']}"}

    every = (Attribute("id"), *attributes, Attribute("links", column="", get=links or address))
    return Resource(name, f"{name}s", rows, missing(name.replace("_", " ")), conventions, every, owned=False, **rules)


def resource_ops(
    resource: Resource, own: Callable[[Request], bool], given: handlers.Given = handlers.nothing
) -> tuple[Op, ...]:
    """Return the five operations of a resource that administrators manage.

    own: whether the caller, who may not read everything, may see the resource of the path. given: see `handlers`.
    """
    show = handlers.showing(resource)

    def checked(req: Request) -> Any:
        if not own(req):
            req.authorize("read")
        return show(req)

    path, admin = f"/v3/{resource.plural}", "admin_required"
    one, new, changed = path + "/{id}", resource.body("create", open=True), resource.body("update", open=True)
    return (
        Op("GET", path, handlers.listing(resource), policy="read", query=ANY_QUERY),
        Op("GET", one, checked),
        Op("POST", path, handlers.creating(resource, given), policy=admin, body=new, ok=201, errors=(409,)),
        Op("PATCH", one, handlers.updating(resource, given), policy=admin, body=changed, errors=(409,)),
        Op("DELETE", one, handlers.deleting(resource), policy=admin, ok=204),
    )
