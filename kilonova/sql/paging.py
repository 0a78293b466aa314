"""Keyset pagination: ORDER BY, and the condition that selects the rows after a marker.

NULLs sort first in ascending and last in descending order on every database. The last key must be unique.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.sql.operators import custom_op

Keys = Sequence[tuple[str, bool]]
"""Sort keys as (column, descending), most significant first."""

_PLUS: custom_op[Any] = custom_op("+")


def bypass_index(column: sa.Column[Any]) -> sa.ColumnElement[Any]:
    """Return the column with a unary plus, which stops SQLite from using the column's index."""
    return sa.UnaryExpression(column, operator=_PLUS, type_=column.type)


def add_order_by(statement: sa.Select[Any], columns: Any, keys: Keys, *, never_null: str = "") -> sa.Select[Any]:
    """Add the ORDER BY clause for the sort keys. never_null: a key that is not NULL in any row of the result."""
    for name, descending in keys:
        column = columns[name]
        if name != never_null and _is_nullable(column):
            nulls = column.is_(None)
            statement = statement.order_by(nulls if descending else sa.desc(nulls))
        statement = statement.order_by(column.desc() if descending else column.asc())
    return statement


def build_after_condition(
    columns: Any, keys: Keys, marker: Sequence[Any], *, including: bool = False, never_null: str = ""
) -> sa.ColumnElement[bool]:
    """Build the condition for rows that sort after the marker, which has one value per key (None for NULL).

    including: also select the row with the marker's values.
    never_null: a key that is not NULL in any row of the result.
    """
    options: list[Any] = []
    equal: list[Any] = []
    for (name, descending), value in zip(keys, marker, strict=True):
        column = columns[name]
        if value is None:
            beyond: Any = sa.false() if descending else column.is_not(None)
            same: Any = column.is_(None)
        else:
            beyond = column < value if descending else column > value
            if descending and name != never_null and _is_nullable(column):
                beyond = sa.or_(beyond, column.is_(None))
            same = column == value
        options.append(sa.and_(*equal, beyond))
        equal.append(same)
    if including:
        options.append(sa.and_(*equal))
    (first, descending), column, value = keys[0], columns[keys[0][0]], marker[0]
    if value is None or (first != never_null and _is_nullable(column)):
        return sa.or_(*options)
    # Databases do not derive the range of an index from the OR conditions.
    return sa.and_(column <= value if descending else column >= value, sa.or_(*options))


def build_range_condition(
    columns: Sequence[sa.ColumnElement[Any]], values: Sequence[Any], *, descending: bool, dialect: str
) -> sa.ColumnElement[bool]:
    """Build the condition `(columns) >= (values)`, or `<=` if descending, for an index range scan.

    The values must not be NULL. MariaDB and MySQL use no index range for a row comparison, so they get the equivalent
    condition with OR.
    """
    if dialect in ("sqlite", "postgresql"):
        row, start = sa.tuple_(*columns), sa.tuple_(*values)
        return row <= start if descending else row >= start
    options = []
    for index, (column, value) in enumerate(zip(columns, values, strict=True)):
        beyond = column < value if descending else column > value
        options.append(
            sa.and_(*[key == key_value for key, key_value in zip(columns[:index], values, strict=False)], beyond)
        )
    return sa.or_(*options, sa.and_(*[key == key_value for key, key_value in zip(columns, values, strict=True)]))


def _is_nullable(column: Any) -> bool:
    return bool(getattr(column, "element", column).nullable)
