"""Octavia's API conventions, shared by all its resources: request bodies, list filters, access and common fields."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.embedded.database_access import Row, Rows
from kilonova.embedded.list_queries import EVERYTHING, match_columns
from kilonova.embedded.network import field_types
from kilonova.embedded.network.api_conventions import Request
from kilonova.embedded.network.load_balancer import errors, quotas, statuses, tables
from kilonova.embedded.network.tag_filters import TAG_FILTERS, filter_by_tags
from kilonova.embedded.resource import crud, lists
from kilonova.embedded.resource.definition import (
    REQUIRED,
    WRITERS,
    Attribute,
    Caller,
    Conventions,
    Page,
    Resource,
    Search,
    When,
)
from kilonova.embedded.resource.handlers import parse_fields
from kilonova.http.fields import Arr, Int, Obj, Str
from kilonova.http.validate import BodyInvalid
from kilonova.http.views import Getter
from kilonova.sql.connection import Connection
from kilonova.sql.paging import Keys

# -- access ------------------------------------------------------------------------------------------------------


def require_writer(caller: Caller, *_: Any) -> None:
    """Raise NotAllowed if the caller has read-only access."""
    if caller.roles.isdisjoint(WRITERS):
        raise errors.NotAllowed


def require_admin(caller: Caller, *_: Any) -> None:
    """Raise NotAllowed unless the caller is an administrator."""
    if not caller.privileged:
        raise errors.NotAllowed


# -- bodies ------------------------------------------------------------------------------------------------------


def parse_body(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Validate a request body and convert it to column values; null stands for the default.

    Raises ValidationFailure, BodyInvalid or NotAllowed.
    """
    (require_writer if resource.owned else require_admin)(caller)
    if not isinstance(body, dict):
        raise errors.ValidationFailure(reason=f"a {resource.name} must be a map")
    values = {}
    for name, value in body.items():
        attribute = resource.named.get(name)
        if attribute is None or not attribute.is_settable(when):
            raise errors.ValidationFailure(reason=f"this request cannot set the attribute {name} of a {resource.name}")
        try:
            values[attribute.stored or name] = attribute.default if value is None else resource.read(name, value)
        except ValueError as error:
            raise BodyInvalid(f"Invalid input for field/attribute {name}: {error}.") from error
    for attribute in resource.attributes:
        absent = REQUIRED if when == "create" and attribute.default is REQUIRED else None
        if values.get(attribute.stored or attribute.name, absent) is REQUIRED:
            raise errors.ValidationFailure(reason=f"the attribute {attribute.name} of a {resource.name} is mandatory")
    return values


def require(condition: Any, reason: str) -> None:
    """Raise ValidationFailure with `reason` unless `condition` is true."""
    if not condition:
        raise errors.ValidationFailure(reason=reason)


# -- lists -------------------------------------------------------------------------------------------------------

_LIST_PARAMETERS: Final = frozenset(("fields", "limit", "marker", "sort", "sort_key", "sort_dir"))
_FILTER_ALIASES: Final = {"load_balancer_id": "loadbalancer_id", "enabled": "admin_state_up"}
_COMPUTED_FILTERS: Final = frozenset(("provisioning_status", "operating_status", "healthmonitor_id", "listener_id"))


def _search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search of a list request. The parent's id in the path, such as a member's pool, is a filter too."""
    where: Row = {}
    computed, conditions = {}, EVERYTHING
    for name, values in (*req.query.items(), *req.path.items()):
        attribute = resource.named.get(name) or resource.named.get(_FILTER_ALIASES.get(name, ""))
        if name in TAG_FILTERS and resource.owned:
            conditions &= filter_by_tags(resource.rows.table, name, values)
        elif attribute is not None and attribute.stored:
            where |= resource.rows.parse_filters({attribute.stored: values})
        elif attribute is not None and name in _COMPUTED_FILTERS:
            computed[name] = values
        else:
            require(name in _LIST_PARAMETERS, f"{resource.plural} cannot be filtered by {name}")
    if computed:
        where["id"] = _match_computed(req, caller, resource, where, computed)
    size = lists.parse_query_int(req, "limit", errors.ValidationFailure)
    return Search(
        match_columns(where) & conditions,
        _parse_order(req, resource),
        size=min(size, lists.MAX_PAGE) if size else None,
        marker=lists.get_query_value(req, "marker") or None,
        fields=parse_fields(req, resource.conventions.field_separator),
    )


def _match_computed(req: Request, caller: Caller, resource: Resource, where: Row, wanted: Row) -> list[str]:
    with req.api.database.read() as c:
        rows = lists.fetch_page(c, caller, resource, Search(match_columns(where))).rows
        resource.derive(c, rows)

    def matches(row: Row, name: str) -> bool:
        found = [listener["id"] for listener in row["listeners"]] if name == "listener_id" else [row[name]]
        return not set(found).isdisjoint(wanted[name])

    return [row["id"] for row in rows if all(matches(row, name) for name in wanted)]


def _parse_order(req: Request, resource: Resource) -> Keys:
    """Parse `sort=name:desc,id`, or the older `sort_key=name,id&sort_dir=desc,asc`."""

    def split(name: str) -> list[str]:
        return [word for value in req.query.get(name, ()) for word in value.split(",") if word]

    directions = iter(split("sort_dir"))
    order = []
    for word in split("sort") or [f"{key}:{next(directions, 'asc')}" for key in split("sort_key")]:
        key, _, direction = word.partition(":")
        column = resource.rows.table.c.get(resource.named[key].stored) if key in resource.named else None
        require(column is not None and not isinstance(column.type, sa.JSON), f"'{key}' is not a valid sort key")
        require(direction in ("", "asc", "desc"), f"'{direction}' is not a valid sort direction")
        order.append((resource.named[key].stored, direction == "desc"))
    return order


def _render_page(req: Request, resource: Resource, documents: list[Row], page: Page) -> Row:
    return {f"{resource.plural}_links": []} | lists.render_page(req, resource, documents, page)


# -- declarations ------------------------------------------------------------------------------------------------

_FOR_PROJECTS: Final = Conventions(
    parse_body, _search, _render_page, require_writer, require_writer, field_separator=","
)
FOR_ADMINS: Final = replace(_FOR_PROJECTS, may_change=require_admin, may_delete=require_admin)

TEXT: Final = field_types.TEXT
PORT_NUMBER: Final = Int(1, 65535)
NESTED: Final = Obj(open=True)
"""A part that is created together with its parent, and validated by its own declaration."""
NESTED_LIST: Final = Arr(NESTED, max=1000)
NAME: Final = Attribute("name", TEXT, "")
DESCRIPTION: Final = Attribute("description", TEXT, "")
HIDDEN: Final[dict[str, str]] = {}
"""As `at`: the attribute is in requests only."""


def build_id_getter(key: str) -> Getter:
    """Return a getter that renders related rows, or the one whose id is in a column, as `[{"id": ...}]`."""

    def get(row: Row, req: Request) -> list[Row]:
        related = row[key]
        return [{"id": related}] if isinstance(related, str) else [{"id": part["id"]} for part in related]

    return get


def _build_time_getter(name: str) -> Getter:
    return lambda row, req: row[name] and str(clock.iso_z(row[name])).removesuffix("Z")


_COMMON: Final = (
    Attribute("id"),
    Attribute("project_id", Str(1, 36), set="create"),
    Attribute("tenant_id", Str(1, 36), set="create", column="project_id"),
    Attribute("admin_state_up", field_types.FLAG, True),
    Attribute("provisioning_status", column=""),
    Attribute("operating_status", column=""),
    Attribute("created_at", get=_build_time_getter("created_at")),
    Attribute("updated_at", get=_build_time_getter("updated_at")),
    Attribute("tags", field_types.List(TEXT, merge=True), [], get=lambda row, req: sorted(row["tags"])),
)


def build_not_found(kind: str) -> Callable[..., errors.ResourceNotFound]:
    """Return the function that builds the error for a missing resource of a kind."""
    return partial(errors.ResourceNotFound, kind=kind)


def declare(name: str, plural: str, title: str, rows: Rows, attributes: Sequence[Attribute], **hooks: Any) -> Resource:
    """Declare a load balancer or a part of one, with the attributes that all have."""
    all_attributes = (*_COMMON, *attributes)
    missing = build_not_found(title)
    return Resource(name, plural, rows, missing, _FOR_PROJECTS, all_attributes, derive=statuses.derive, **hooks)


# -- parts of a load balancer ------------------------------------------------------------------------------------


def lock_parent(c: Connection, caller: Caller, parent: Resource, key: str) -> Row:
    """Return the visible row that a new or changed part belongs to, and lock its load balancer.

    The lock serializes the checks between parts. Raises ResourceNotFound.
    """
    row = crud.fetch(c, caller, parent, key)
    lock_load_balancer(c, row)
    return crud.fetch(c, caller, parent, key, lock=True)


def lock_load_balancer(c: Connection, row: Row) -> Row:
    """Lock and return the load balancer that `row` is or belongs to. Raises ResourceNotFound."""
    key = statuses.get_load_balancer_id(row)
    found = tables.load_balancers.get(c, key, lock=True)
    if found is None:
        raise errors.ResourceNotFound(kind="Load Balancer", id=key)
    return found


def insert_part(c: Connection, caller: Caller, resource: Resource, row: Row, parent: Row) -> None:
    """Insert a part into its parent's load balancer and project. Raises QuotaMet or ValidationFailure."""
    project = parent["project_id"]
    require(row["project_id"] in (None, project), f"a {resource.name} belongs to the project of its load balancer")
    row |= {"project_id": project, "loadbalancer_id": statuses.get_load_balancer_id(parent)}
    quotas.claim(c, caller, resource.rows, project)
    resource.insert(c, row)
