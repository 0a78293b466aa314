"""Keystone's API conventions, shared by all identity resources: request bodies, list filters and routes."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from functools import lru_cache, partial
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.errors import Invalid, NotFound
from kilonova.core.escaping import to_url_segment
from kilonova.embedded.database_access import Row, Rows
from kilonova.embedded.identity.model import Op, Request
from kilonova.embedded.list_queries import EVERYTHING, Conditions, condition, match_columns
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
from kilonova.http.fields import Bool, Query, Str
from kilonova.http.views import Getter
from kilonova.sql.json_search import array_contains

ANY_QUERY = Query(open=True)
ID = Str(1, 64, pattern="^[a-zA-Z0-9-]+$")
MAX_TAGS = 80
"""Maximum number of tags on a project."""
NOTHING = condition("test", sa.false())
"""A condition that no row matches."""
# filter: (how the tests for its tags combine, whether the result is negated)
_TAG_FILTERS: dict[str, tuple[Callable[..., sa.ColumnElement[bool]], bool]] = {
    "tags": (sa.and_, False), "tags-any": (sa.or_, False), "not-tags": (sa.and_, True), "not-tags-any": (sa.or_, True),
}  # fmt: skip


class ResourceNotFound(NotFound):
    code, message = "not_found", "Could not find {name}: {id}."


class AttributeFixed(Invalid):
    code, message = "attribute_fixed", "The {name} of a resource cannot be changed."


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
        if changes.pop(name, None) not in (None, row[name]):
            raise AttributeFixed(name=name)


def is_flag_set(req: Request, name: str) -> bool:
    """Return whether a boolean query parameter is present and neither `0` nor `false`."""
    return name in req.query and req.query[name][-1].lower() not in ("0", "false")


def not_found_factory(name: str) -> Callable[..., NotFound]:
    """Return a factory of ResourceNotFound errors for the resource type `name`."""
    return partial(ResourceNotFound, name=name)


def parse_body(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Convert an already validated request body to column values.

    Read-only attributes are ignored. Unknown keys are stored in the `extra` column.
    """
    named = {name: resource.named[name] for name in body if name in resource.named}
    values = {a.stored: body[name] for name, a in named.items() if a.is_settable(when) and a.stored in resource.columns}
    if "extra" in resource.columns:
        values["extra"] = {name: value for name, value in body.items() if name not in named}
        if values.get("description", "") is None:
            values["description"] = ""
    return values


def build_search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for a list request: every attribute is a filter, and unknown parameters are ignored."""
    filters = {name: values for name, values in req.query.items() if name in resource.named and name != "tags"}
    conditions = match_columns(resource.rows.parse_filters(filters))
    for name, parse in resource.filters.items():
        conditions &= parse(req.query[name]) if name in req.query else EVERYTHING
    for name in _TAG_FILTERS:
        if tags := {tag for text in req.query.get(name, ()) for tag in text.split(",")}:
            conditions &= _build_tag_condition(resource, name, tags)
    return Search(conditions)


def _build_tag_condition(resource: Resource, name: str, tags: set[str]) -> Conditions:
    if len(tags) > (MAX_TAGS if "tags" in resource.columns else 0):
        return NOTHING
    values = {f"{name.replace('-', '_')}_{index}": tag for index, tag in enumerate(tags)}
    return condition("test", _build_tag_test(resource.rows.table.c.tags, name, tuple(values)), **values)


@lru_cache
def _build_tag_test(column: sa.Column[Any], name: str, parameters: tuple[str, ...]) -> sa.ColumnElement[bool]:
    combine, negated = _TAG_FILTERS[name]
    test = combine(*(array_contains(column, sa.bindparam(parameter, type_=sa.String)) for parameter in parameters))
    return sa.or_(column.is_(None), sa.not_(test)) if negated else test


def render_page(req: Request, resource: Resource, documents: list[Row], page: Page) -> Row:
    """Return the response body for a list of resources."""
    return render_list(req, resource.plural, documents)


def render_list(req: Request, plural: str, objects: list[Any]) -> Row:
    """Return a Keystone list response body: the objects under the key `plural`, and the `links`."""
    here, query = req.url, req.environ.get("QUERY_STRING")
    return {plural: objects, "links": {"next": None, "self": f"{here}?{query}" if query else here, "previous": None}}


CONVENTIONS = Conventions(parse_body, build_search, render_page, new_id=ids.new_hex)
ENABLED = Attribute("enabled", Bool(strict=True), True)


def common_attributes(max_length: int) -> tuple[Attribute, ...]:
    """Return the attributes common to all named resources; `max_length` limits the name."""
    return (
        Attribute("name", Str(1, max_length), REQUIRED),
        Attribute("description", Str(null=True), ""),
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


def build_crud_ops(
    resource: Resource,
    own: Callable[[Request], bool] = lambda req: False,
    given: handlers.ExtraValues = handlers.get_no_values,
) -> tuple[Op, ...]:
    """Return the list, show, create, update and delete operations of an admin-managed identity resource.

    own: a function that tells whether the requested resource is the caller's own, and so visible without global read
        access.
    given: a function that computes extra column values from the request.
    """
    show = handlers.build_show_handler(resource)

    def show_if_allowed(req: Request) -> Any:
        if not own(req):
            req.authorize("read")
        return show(req)

    path, admin = f"/v3/{resource.plural}", "admin_required"
    item_path, create_body, update_body = (
        path + "/{id}",
        resource.body("create", open=True),
        resource.body("update", open=True),
    )
    return (
        Op("GET", path, handlers.build_list_handler(resource), policy="read", query=ANY_QUERY),
        Op("GET", item_path, show_if_allowed),
        Op(
            "POST",
            path,
            handlers.build_create_handler(resource, given),
            policy=admin,
            body=create_body,
            ok=201,
            errors=(409,),
        ),
        Op(
            "PATCH",
            item_path,
            handlers.build_update_handler(resource, given),
            policy=admin,
            body=update_body,
            errors=(409,),
        ),
        Op("DELETE", item_path, handlers.build_delete_handler(resource), policy=admin, ok=204),
    )
