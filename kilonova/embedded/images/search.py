"""Lists of images in SQL.

A page is read from several sources, each a range of an index in the order of time: all public images, the project's own
private ones, those that others share with it, and so on. So a list by time reads about as many rows as it answers,
however many images other projects keep. Another order reads every image that the caller sees. Filters on tags and free
properties read the documents of the images that the other filters leave.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import lru_cache
from typing import Any

import sqlalchemy as sa

from kilonova.embedded.images.tables import IMAGES, MEMBERS
from kilonova.embedded.store import Row
from kilonova.sql import paging
from kilonova.sql.connection import Connection
from kilonova.sql.json_search import array_contains, object_contains

_images, _members = IMAGES.table, MEMBERS.table
_project = sa.bindparam("project", type_=sa.String)

_COMPARISONS: dict[str, Callable[..., Any]] = {
    "eq": lambda column, value: column == value,
    "lt": lambda column, value: column < value,
    "gte": lambda column, value: column >= value,
    "in": lambda column, values: column.in_(values),
    "within": lambda column, start, end: sa.and_(column >= start, column < end),
    "outside": lambda column, start, end: sa.or_(column < start, column >= end),
    "holds": array_contains,
    "holds_entry": object_contains,
}


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition on images: a column, one of the comparisons above, and its operands."""

    column: str
    compare: str
    operands: tuple[Any, ...]


class Whose(Enum):
    """The owners of a source's images, relative to the project that asks."""

    ALL = "all"
    OWN = "the project's own"
    SHARED_WITH = "those of others of which the project is a member"


Source = tuple[str, Whose]
"""A visibility, and the owners of the images."""


@dataclass(frozen=True, slots=True)
class Search:
    """One page. sources: no image is in two of them. member_statuses: of the memberships that count. marker: the image
    before the page."""

    project: str | None
    sources: tuple[Source, ...]
    conditions: tuple[Condition, ...]
    order: tuple[tuple[str, bool], ...]
    limit: int
    member_statuses: tuple[str, ...] = ("accepted",)
    marker: Row | None = None


def page(connection: Connection, search: Search) -> list[Row]:
    """Return the images of the page in their order."""
    if not search.sources:
        return []
    params: dict[str, Any] = {
        "project": search.project or "",
        "limit": search.limit,
        "member_statuses": list(search.member_statuses),
    }
    for index, condition in enumerate(search.conditions):
        params |= {f"operand_{index}_{place}": value for place, value in enumerate(condition.operands)}
    nulls: tuple[bool, ...] | None = None
    if search.marker is not None:
        values = [search.marker[name] for name, _ in search.order]
        nulls = tuple(value is None for value in values)
        params |= {f"marker_{index}": value for index, value in enumerate(values) if value is not None}
    shape = tuple((condition.column, condition.compare, len(condition.operands)) for condition in search.conditions)
    statement = _statement(search.sources, shape, search.order, nulls)
    return [dict(row) for row in connection.execute(statement, params).mappings()]


@lru_cache(512)
def _statement(
    sources: tuple[Source, ...],
    conditions: tuple[tuple[str, str, int], ...],
    order: paging.Keys,
    nulls: tuple[bool, ...] | None,
) -> sa.Select[Any]:
    where = [_condition(index, *condition) for index, condition in enumerate(conditions)]
    if nulls is not None:
        where.append(paging.after(_images.c, order, _marker(order, nulls)))
    parts = [_first(_range(*source).where(*where), _images.c, order) for source in sources]
    if len(parts) == 1:
        return parts[0]
    found = sa.union_all(*(sa.select(part.subquery()) for part in parts)).subquery()
    return _first(sa.select(found), found.c, order)


def _first(statement: sa.Select[Any], columns: Any, order: paging.Keys) -> sa.Select[Any]:
    return paging.ordered(statement, columns, order).limit(sa.bindparam("limit", type_=sa.Integer))


def _range(visibility: str, whose: Whose) -> sa.Select[Any]:
    images = sa.select(_images)
    if whose is Whose.SHARED_WITH:
        statuses = sa.bindparam("member_statuses", type_=sa.String, expanding=True)
        return images.join(_members, _members.c.image_id == _images.c.id).where(
            _members.c.member_id == _project,
            _members.c.status.in_(statuses),
            sa.or_(_images.c.owner.is_(None), _images.c.owner != _project),
            # An expression in place of the column, so that no database begins with all images that are shared.
            sa.func.coalesce(_images.c.visibility, "") == visibility,
        )
    images = images.where(_images.c.visibility == visibility)
    return images.where(_images.c.owner == _project) if whose is Whose.OWN else images


def _condition(index: int, column: str, compare: str, operands: int) -> sa.ColumnElement[bool]:
    kind: Any = sa.String() if compare.startswith("holds") else _images.c[column].type
    if isinstance(kind, sa.Integer):
        kind = sa.BigInteger()  # a number may be larger than the column holds
    values = [
        sa.bindparam(f"operand_{index}_{place}", type_=kind, expanding=compare == "in") for place in range(operands)
    ]
    found: sa.ColumnElement[bool] = _COMPARISONS[compare](_images.c[column], *values)
    return found


def _marker(order: paging.Keys, nulls: Sequence[bool]) -> list[Any]:
    return [
        None if null else sa.bindparam(f"marker_{index}", type_=_images.c[name].type)
        for index, ((name, _), null) in enumerate(zip(order, nulls, strict=True))
    ]
