"""The declaration of a kind of resource: its table, its attributes, who sees and changes it, and the rules of its own.

From the declaration follow the checks of request bodies, the view, the filters and sort keys of lists, and the handlers
in `handlers`. Knows no resource and no service.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, Literal

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.core.errors import NotFound
from kilonova.embedded.list_queries import EVERYTHING, ME, Conditions, condition
from kilonova.embedded.store import Row, Rows
from kilonova.http.fields import Field, Obj, Type
from kilonova.http.op import AnyRequest
from kilonova.http.response_types import TEXT
from kilonova.http.validate import Body
from kilonova.http.views import Getter, Out, View
from kilonova.sql.connection import Connection
from kilonova.sql.paging import Keys

When = Literal["create", "update"]
REQUIRED: Final = object()
"""The default of an attribute that a create must have."""

WRITERS: Final = frozenset(("member", "manager", "admin"))
"""Roles whose accounts may change the resources of their project."""


@dataclass(frozen=True)
class Caller:
    """The account that asks, and the events that the request causes; they go out when its transaction is committed.

    api: the context that the service was built with. roles: those of the token, in lower case. service: a service asks,
    for itself or with the token of a user too.
    """

    api: Any
    project_id: str | None
    roles: frozenset[str]
    service: bool = False
    user_id: str | None = None
    events: list[Any] = field(default_factory=list)

    @property
    def privileged(self) -> bool:
        """Whether it is an administrator."""
        return "admin" in self.roles

    def sees_all(self, resource: Resource) -> bool:
        """Return whether it sees the resources of every project."""
        return self.privileged or (resource.services is not None and "service" in self.roles)

    def sees(self, resource: Resource, *, everywhere: bool = True) -> Conditions:
        """Return the condition for the rows that it sees. everywhere: those of every project, if it may see them."""
        if everywhere and self.sees_all(resource):
            return EVERYTHING
        return resource.visible & Conditions(values={"me": self.project_id})

    def manages_all(self, resource: Resource) -> bool:
        """Return whether it may change the resources of every project."""
        return self.privileged or (resource.services == "manage" and "service" in self.roles)


Handler = Callable[[AnyRequest], Any]


def caller_of(req: AnyRequest) -> Caller:
    """The caller with the roles of its token."""
    roles = frozenset(str(role).lower() for role in req.ctx.roles or ())
    service = "service" in roles or "service" in (req.ctx.service_roles or ())
    return Caller(req.api, req.ctx.project_id, roles, service, req.ctx.user_id)


@dataclass(frozen=True, slots=True)
class Attribute:
    """One attribute of a resource.

    type: what clients may send; None for an attribute that only the service sets. default: the value of a create that
    does not name it. set: the requests that may name it. set_by: the policy rule for sending another value than the
    default; seen_by: the rule for seeing it. column: where it is stored (default: its name), "" for one that is not.
    get: how it is shown, for one that is not shown as it is stored. since: the first microversion that shows it.
    at: the shapes that show it, with their versions (see `http.views`); {} for an attribute that is never shown.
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

    @property
    def stored(self) -> str:
        """The column's name; "" when there is none."""
        return self.name if self.column is None else self.column

    def settable(self, when: When) -> bool:
        """Return whether a request of this kind may name it."""
        return self.type is not None and self.set in ("both", when)

    def out(self) -> Out:
        """Its row in the view."""
        key, default = self.stored or self.name, None if self.default is REQUIRED else self.default
        get = self.get or (lambda row, req: row.get(key, default))
        return Out(self.name, get, since=self.since, at=self.at, gate=self.seen_by, type=self.type or TEXT)


def _nothing(*_: Any) -> None:
    """The rule of resources and services that have none of their own."""


@dataclass(frozen=True)
class Search:
    """A list as a query asks for it.

    everywhere: callers who may see all projects do. size: rows of a page; None for all. skip: rows left out at its
    beginning. marker: the id before the page. counted: also count the matches on all pages. fields: attributes to show;
    empty for all.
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
    """The rows of a page, whether more follow, and how many match on all pages if the search counted them."""

    rows: list[Row]
    more: bool
    count: int | None


@dataclass(frozen=True)
class Conventions:
    """Functions that all resources of a service have in common.

    accept: the columns and values of a request's body. search: the list that a query asks for. document: the body of an
    answer with a list, from the resources' representations. may_change, may_delete: raise Forbidden for a caller who
    sees the row and may not do this. claim: raises when the project's quota has no room for the new row. new_id: the id
    of a new resource.
    """

    accept: Callable[[Resource, Caller, Any, When], Row]
    search: Callable[[AnyRequest, Caller, Resource], Search]
    document: Callable[[AnyRequest, Resource, list[Row], Page], Row]
    may_change: Callable[[Caller, Resource, Row], None] = _nothing
    may_delete: Callable[[Caller, Resource, Row], None] = _nothing
    claim: Callable[[Connection, Resource, Row], None] = _nothing
    new_id: Callable[[], str] = ids.new_uuid


@dataclass(frozen=True, eq=False)
class Resource:
    """A kind of resource.

    name, plural: the keys of one and of many in documents. missing: makes the error for an `id` that is not there.
    services: what services, which are no administrators, may do with the resources of every project.
    owned: resources belong to projects, and other projects do not see them. shared: columns by which others do all the
    same; each must be True, or in a select (`ME` is the caller's project). filters: conditions for query arguments that
    are no column.

    The rules run in the transaction, and may refuse. create: stores the row; by default as it is. update: may add to
    the changes. delete: removes the row and all that depends on it. derive: adds computed attributes to rows to show.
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
    create: Callable[[Connection, Caller, Row], None] | None = None
    update: Callable[[Connection, Caller, Row, Row], None] = _nothing
    delete: Callable[[Connection, Caller, Row], None] | None = None
    derive: Callable[[Connection, list[Row]], None] = _nothing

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
        """The sets of columns whose values no two resources have in common."""
        constraints = (one for one in self.rows.table.constraints if isinstance(one, sa.UniqueConstraint))
        return sorted(tuple(sorted(one.columns.keys(), reverse=True)) for one in constraints)

    @cached_property
    def defaults(self) -> Row:
        """The columns of a new resource that the request says nothing about."""
        return {a.stored: a.default for a in self.attributes if a.stored in self.columns and a.default is not REQUIRED}

    @cached_property
    def _checks(self) -> dict[str, Body]:
        return {a.name: Body(Obj(Field(a.name, a.type)), None) for a in self.attributes if a.type is not None}

    def read(self, name: str, value: Any) -> Any:
        """Return an attribute's value as it is stored.

        Raises BodyInvalid, and ValueError for what only reading it shows.
        """
        return self._checks[name].read({name: value})[name]

    @cached_property
    def view(self) -> View:
        """The representation."""
        return View(self.name, *(attribute.out() for attribute in self.attributes))

    @cached_property
    def visible(self) -> Conditions:
        """The condition for the rows that an ordinary caller sees, without its parameter `me`."""
        seen = (*self.shared.items(), *((("project_id", ME),) if self.owned else ()))
        return condition("seen", seen) if seen else EVERYTHING

    def computes(self, fields: frozenset[str]) -> bool:
        """Return whether showing these attributes (all, if there are none) takes more than the stored row."""
        return not fields or any(a.name in fields and a.stored not in self.columns for a in self.attributes)

    def members(self, when: When, *, open: bool = False, min: int | None = None) -> Obj:
        """Return the attributes that a create or update may have. open: others too; min: how many it must have."""
        members = (
            Field(a.name, a.type, required=when == "create" and a.default is REQUIRED)
            for a in self.attributes
            if a.type is not None and a.settable(when)
        )
        return Obj(*members, open=open, min=min)

    def body(self, when: When, *, open: bool = False, min: int | None = None) -> Obj:
        """Return the body of a create or update, `{name: {attributes}}`, for services that check it as a whole."""
        return Obj(Field(self.name, self.members(when, open=open, min=min), required=True))

    def insert(self, c: Connection, row: Row) -> None:
        """Store the members of the row that are columns."""
        self.rows.insert(c, self.only_columns(row))

    def only_columns(self, values: Row) -> Row:
        """Return the values without those that are computed."""
        return {name: value for name, value in values.items() if name in self.columns}
