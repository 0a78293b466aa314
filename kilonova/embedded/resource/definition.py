"""Types for declaring a REST resource: its table, attributes, access rules and hooks.

Request validation, the API representation, list filters, sort keys and the handlers in `handlers` are all derived from
the declaration.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from functools import cached_property
from typing import Any, Final, Literal, TypeVar

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row, Rows
from kilonova.embedded.list_queries import CALLER_PROJECT, EVERYTHING, Conditions, condition
from kilonova.http.fields import Field, Obj, Type
from kilonova.http.operation import AnyRequest
from kilonova.http.response_types import TEXT
from kilonova.http.validate import BodyReader
from kilonova.http.views import Getter, Out, View
from kilonova.sql.connection import Connection
from kilonova.sql.paging import Keys

T = TypeVar("T")
When = Literal["create", "update"]
REQUIRED: Final = object()
"""A sentinel default that marks an attribute as required in create requests."""

WRITERS: Final = frozenset(("member", "manager", "admin"))
"""Roles whose accounts may change the resources of their project."""


@dataclass(frozen=True)
class Caller:
    """The identity of a request's caller, and the events to emit when its transaction commits.

    api: the service's context object.
    roles: the token's roles in lower case.
    service: the request comes from a service, on its own behalf or with a user's token.
    if_match: the request's `If-Match` header.
    memo: what the current transaction of `crud.commit` has read, so that a bulk request reads it only once.
    """

    api: Any
    project_id: str | None
    roles: frozenset[str]
    service: bool = False
    user_id: str | None = None
    events: list[Any] = field(default_factory=list)
    if_match: str | None = None
    memo: dict[Any, Any] = field(default_factory=dict)

    def read_once(self, key: Any, read: Callable[[], T]) -> T:
        """Return the entry of `memo`, which is read on first use. Whoever writes keeps it up to date."""
        if key not in self.memo:
            self.memo[key] = read()
        value: T = self.memo[key]
        return value

    @property
    def privileged(self) -> bool:
        """Whether the caller has the admin role."""
        return "admin" in self.roles

    def sees_all(self, resource: Resource) -> bool:
        """Return whether the caller may see resources of this type in all projects."""
        return self.privileged or (resource.services is not None and "service" in self.roles)

    def build_visibility(self, resource: Resource, *, everywhere: bool = True) -> Conditions:
        """Return the query conditions that select the rows visible to the caller.

        everywhere: include all projects if the caller may see them.
        """
        if everywhere and self.sees_all(resource):
            return EVERYTHING
        return resource.visible & Conditions(values={"me": self.project_id})

    def manages_all(self, resource: Resource) -> bool:
        """Return whether the caller may change resources of this type in all projects."""
        return self.privileged or (resource.services == "manage" and "service" in self.roles)


Handler = Callable[[AnyRequest], Any]


def get_caller(req: AnyRequest) -> Caller:
    """Build the Caller for a request from its context."""
    roles = frozenset(str(role).lower() for role in req.ctx.roles or ())
    service = "service" in roles or "service" in (req.ctx.service_roles or ())
    return Caller(req.api, req.ctx.project_id, roles, service, req.ctx.user_id, if_match=req.header("If-Match"))


@dataclass(frozen=True, slots=True)
class Attribute:
    """The declaration of one API attribute of a REST resource.

    Requests.
    type: the accepted field type; None for a read-only attribute.
    default: the value if a create request omits it.
    set: the requests (create, update) that may set it.
    set_by: the policy rule for setting a non-default value.

    Storage. column: the column that stores it (default: its name), or "" if it is not stored.

    Responses.
    seen_by: the policy rule for seeing it.
    get: computes the value to show, if that differs from the stored value.
    since: the first microversion that shows it.
    at: the kinds of response that show it, with their versions (see `http.views`); {} if it is never shown.
    derived: although it is stored, `get` needs the results of the resource's `derive` hook.
    """

    name: str
    type: Type | None = None
    default: Any = None
    set: Literal["create", "update", "both"] = "both"
    set_by: str | None = None
    seen_by: str | None = None
    column: str | None = None
    get: Getter | None = None
    since: str | None = None
    at: Mapping[str, str] | None = None
    derived: bool = False

    @property
    def stored(self) -> str:
        """The name of the column that stores the attribute, or "" if it is not stored."""
        return self.name if self.column is None else self.column

    def is_settable(self, when: When) -> bool:
        """Return whether a create or update request (`when`) may set the attribute."""
        return self.type is not None and self.set in ("both", when)

    def to_output(self) -> Out:
        """Return the attribute's output field for the resource's response view."""
        key, default = self.stored or self.name, None if self.default is REQUIRED else self.default
        get = self.get or (lambda row, req: row.get(key, default))
        return Out(self.name, get, since=self.since, at=self.at, gate=self.seen_by, type=self.type or TEXT)


def _do_nothing(*_: Any) -> None:
    """Do nothing; the default for optional hooks."""


@dataclass(frozen=True)
class Search:
    """The filters, sort order and pagination of a list request.

    everywhere: include all projects if the caller may see them.
    size: the page size; None for all rows.
    skip: the offset.
    marker: the id of the previous page's last row.
    counted: also count all matches.
    fields: the attributes to show; empty for all.
    """

    conditions: Conditions = EVERYTHING
    order: Keys = ()
    everywhere: bool = True
    size: int | None = None
    skip: int = 0
    marker: str | None = None
    counted: bool = False
    fields: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Page:
    """One page of a list: its rows, whether more follow, and the total count if the search requested it."""

    rows: list[Row]
    more: bool
    count: int | None


@dataclass(frozen=True)
class Conventions:
    """The functions that implement the API conventions shared by all resources of one embedded service.

    accept: converts a request body to column values.
    search: parses a list request.
    document: builds a list response from the rendered resources.
    new_id: generates a resource id.

    may_change, may_delete: raise Forbidden if the caller may see a resource but not change or delete it.
    claim: raises an error if a new resource would exceed the project's quota.
    field_separator: separates several names in one `fields` parameter, if the service allows that.
    check_precondition: raises an error if the resource to change or delete does not match the caller's `if_match`.
    """

    accept: Callable[[Resource, Caller, Any, When], Row]
    search: Callable[[AnyRequest, Caller, Resource], Search]
    document: Callable[[AnyRequest, Resource, list[Row], Page], Row]
    may_change: Callable[[Caller, Resource, Row], None] = _do_nothing
    may_delete: Callable[[Caller, Resource, Row], None] = _do_nothing
    claim: Callable[[Connection, Resource, Row], None] = _do_nothing
    new_id: Callable[[], str] = ids.new_uuid
    check_precondition: Callable[[Caller, Row], None] = _do_nothing
    field_separator: str = ""


@dataclass(frozen=True, eq=False)
class Resource:
    """The declaration of a REST resource type, such as a port or a volume.

    name, plural: the JSON keys for one resource and for a list.
    missing: builds the NotFound error for an id.
    filters: conditions for query parameters that are not columns.

    Access.
    owned: each resource belongs to a project and is hidden from other projects.
    shared: columns that make a resource visible to other projects, by being True or by being in a SELECT (in which
        `CALLER_PROJECT` is the caller's project).
    services: the access that non-admin service users have to all projects' resources.

    Hooks, which run in the transaction and may raise.
    check_bulk: checks the rows of one create request together, before any is stored.
    create: stores the row (default: a plain insert).
    update: may add to the changes.
    delete: removes the row and its dependents.
    derive: adds computed attributes to rows before they are shown.
    """

    name: str
    plural: str
    rows: Rows
    missing: Callable[..., NotFound]
    conventions: Conventions
    attributes: tuple[Attribute, ...]
    services: Literal["see", "manage"] | None = None
    owned: bool = True
    shared: Mapping[str, Any] = field(default_factory=dict)
    filters: Mapping[str, Callable[[Sequence[str]], Conditions]] = field(default_factory=dict)
    check_bulk: Callable[[Sequence[Row]], None] = _do_nothing
    create: Callable[[Connection, Caller, Row], None] | None = None
    update: Callable[[Connection, Caller, Row, Row], None] = _do_nothing
    delete: Callable[[Connection, Caller, Row], None] | None = None
    derive: Callable[[Connection, list[Row]], None] = _do_nothing

    @cached_property
    def named(self) -> dict[str, Attribute]:
        """The attributes by name."""
        return {attribute.name: attribute for attribute in self.attributes}

    @cached_property
    def columns(self) -> frozenset[str]:
        """The names of the table's columns."""
        return frozenset(self.rows.table.columns.keys())

    @cached_property
    def unique(self) -> list[tuple[str, ...]]:
        """The column sets of the table's unique constraints."""
        constraints = (
            constraint for constraint in self.rows.table.constraints if isinstance(constraint, sa.UniqueConstraint)
        )
        return sorted(tuple(sorted(constraint.columns.keys(), reverse=True)) for constraint in constraints)

    @cached_property
    def defaults(self) -> Row:
        """The default column values of a new resource."""
        return {a.stored: a.default for a in self.attributes if a.stored in self.columns and a.default is not REQUIRED}

    @cached_property
    def _checks(self) -> dict[str, BodyReader]:
        return {a.name: BodyReader(Obj(Field(a.name, a.type)), None) for a in self.attributes if a.type is not None}

    def read(self, name: str, value: Any) -> Any:
        """Validate an attribute's request value and convert it to its stored form.

        Raises BodyInvalid if it violates the schema, or ValueError if the conversion fails.
        """
        return self._checks[name].read({name: value})[name]

    @cached_property
    def view(self) -> View:
        """The view that renders the resource in API responses."""
        return View(self.name, *(attribute.to_output() for attribute in self.attributes))

    def select_view(self, fields: frozenset[str]) -> View:
        """Return the view that renders only the requested fields, or all if there are none."""
        return View(self.name, *(row for row in self.view.rows if row.key in fields)) if fields else self.view

    @cached_property
    def visible(self) -> Conditions:
        """The SQL conditions that select the rows which a non-admin caller may see.

        The bind parameter `me`, the caller's project, is still unbound.
        """
        seen = (*self.shared.items(), *((("project_id", CALLER_PROJECT),) if self.owned else ()))
        return condition("seen", seen) if seen else EVERYTHING

    def needs_derive(self, fields: frozenset[str]) -> bool:
        """Return whether any of the requested fields (all, if empty) may be computed rather than stored."""
        return not fields or any(
            a.name in fields and (a.derived or a.stored not in self.columns) for a in self.attributes
        )

    def members(self, when: When, *, open: bool = False, min: int | None = None) -> Obj:
        """Return the schema of the attributes that a create or update request (`when`) may set.

        open: allow unknown attributes.
        min: the minimum number of attributes.
        """
        members = (
            Field(a.name, a.type, required=when == "create" and a.default is REQUIRED)
            for a in self.attributes
            if a.type is not None and a.is_settable(when)
        )
        return Obj(*members, open=open, min=min)

    def body(self, when: When, *, open: bool = False, min: int | None = None) -> Obj:
        """Return the schema of a whole create or update request body, `{name: {attributes}}`."""
        return Obj(Field(self.name, self.members(when, open=open, min=min), required=True))

    def insert(self, c: Connection, row: Row) -> None:
        """Insert a row into the resource's table, ignoring keys that are not columns."""
        self.rows.insert(c, self.filter_columns(row))

    def filter_columns(self, values: Row) -> Row:
        """Return only those entries of `values` that are columns of the table."""
        return {name: value for name, value in values.items() if name in self.columns}
