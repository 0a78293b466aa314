"""SQL queries for paginated image lists.

A page is merged from several sources, each an index range sorted by creation time: all public images, the project's own
private images, images shared with it, and so on. A list sorted by time therefore reads about as many rows as it
returns, however many images other projects have. Any other order reads every image visible to the caller. Filters on
tags and custom properties read the JSON columns of the images that pass the other filters.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum
from functools import lru_cache
from typing import Any

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row
from kilonova.embedded.images.tables import IMAGES, MEMBERS
from kilonova.sql import paging
from kilonova.sql.connection import Connection
from kilonova.sql.json_search import array_contains_all, object_contains_all

_images, _members = IMAGES.table, MEMBERS.table
_project = sa.bindparam("project", type_=sa.String)

_COMPARISONS: dict[str, Callable[..., Any]] = {
    "eq": lambda column, value: column == value,
    "lt": lambda column, value: column < value,
    "gte": lambda column, value: column >= value,
    "in": lambda column, values: column.in_(values),
    "within": lambda column, start, end: sa.and_(column >= start, column < end),
    "outside": lambda column, start, end: sa.or_(column < start, column >= end),
    "holds_items": array_contains_all,
    "holds_entries": object_contains_all,
}


@dataclass(frozen=True, slots=True)
class Condition:
    """A filter on images: a column, a comparison named in `_COMPARISONS`, and its operands."""

    column: str
    compare: str
    operands: tuple[Any, ...]


class OwnerFilter(Enum):
    """A filter on image ownership, relative to the requesting project."""

    ALL = "all"
    OWN = "the project's own"
    SHARED_WITH = "those of others of which the project is a member"


Source = tuple[str, OwnerFilter]
"""A group of images that one index range holds: a visibility and an owner filter."""


@dataclass(frozen=True, slots=True)
class Search:
    """The parameters of a query for one page of images.

    sources: disjoint groups of images to read.
    member_statuses: the membership statuses for which shared images are listed.
    marker: the last image of the previous page.
    """

    project: str | None
    sources: tuple[Source, ...]
    conditions: tuple[Condition, ...]
    order: tuple[tuple[str, bool], ...]
    limit: int
    member_statuses: tuple[str, ...] = ("accepted",)
    marker: Row | None = None


def fetch_page(connection: Connection, search: Search) -> list[Row]:
    """Return one page of the images that match the search, in sort order."""
    if not search.sources:
        return []
    params: dict[str, Any] = {
        "project": search.project or "",
        "limit": search.limit,
        "member_statuses": list(search.member_statuses),
    }
    for index, condition in enumerate(search.conditions):
        params |= {f"operand_{index}_{position}": value for position, value in enumerate(condition.operands)}
    nulls: tuple[bool, ...] | None = None
    if search.marker is not None:
        values = [search.marker[name] for name, _ in search.order]
        nulls = tuple(value is None for value in values)
        params |= {f"marker_{index}": value for index, value in enumerate(values) if value is not None}
    shape = tuple((condition.column, condition.compare, len(condition.operands)) for condition in search.conditions)
    statement = _build_statement(search.sources, shape, search.order, nulls)
    return [dict(row) for row in connection.execute(statement, params).mappings()]


@lru_cache(512)
def _build_statement(
    sources: tuple[Source, ...],
    conditions: tuple[tuple[str, str, int], ...],
    order: paging.Keys,
    nulls: tuple[bool, ...] | None,
) -> sa.Select[Any]:
    where = [_build_condition(index, *condition) for index, condition in enumerate(conditions)]
    if nulls is not None:
        where.append(paging.build_after_condition(_images.c, order, _build_marker_params(order, nulls)))
    parts = [_order_and_limit(_select_source(*source).where(*where), _images.c, order) for source in sources]
    if len(parts) == 1:
        return parts[0]
    merged = sa.union_all(*(sa.select(part.subquery()) for part in parts)).subquery()
    return _order_and_limit(sa.select(merged), merged.c, order)


def _order_and_limit(statement: sa.Select[Any], columns: Any, order: paging.Keys) -> sa.Select[Any]:
    return paging.add_order_by(statement, columns, order).limit(sa.bindparam("limit", type_=sa.Integer))


def _select_source(visibility: str, owner_filter: OwnerFilter) -> sa.Select[Any]:
    images = sa.select(_images)
    if owner_filter is OwnerFilter.SHARED_WITH:
        statuses = sa.bindparam("member_statuses", type_=sa.String, expanding=True)
        return images.join(_members, _members.c.image_id == _images.c.id).where(
            _members.c.member_id == _project,
            _members.c.status.in_(statuses),
            sa.or_(_images.c.owner.is_(None), _images.c.owner != _project),
            # Wrapped in an expression, so that the query planner does not start by scanning all shared images.
            sa.func.coalesce(_images.c.visibility, "") == visibility,
        )
    images = images.where(_images.c.visibility == visibility)
    return images.where(_images.c.owner == _project) if owner_filter is OwnerFilter.OWN else images


def _build_condition(index: int, column: str, compare: str, operands: int) -> sa.ColumnElement[bool]:
    kind: Any = sa.String() if compare.startswith("holds") else _images.c[column].type
    if isinstance(kind, sa.Integer):
        kind = sa.BigInteger()  # a number may be larger than the column holds
    values = [
        sa.bindparam(f"operand_{index}_{position}", type_=kind, expanding=compare == "in")
        for position in range(operands)
    ]
    clause: sa.ColumnElement[bool] = _COMPARISONS[compare](_images.c[column], *values)
    return clause


def _build_marker_params(order: paging.Keys, nulls: Sequence[bool]) -> list[Any]:
    return [
        None if null else sa.bindparam(f"marker_{index}", type_=_images.c[name].type)
        for index, ((name, _), null) in enumerate(zip(order, nulls, strict=True))
    ]
