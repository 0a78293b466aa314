"""Rows as dictionaries: reading them, and fitting them to a table of the other schema."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from functools import cache
from typing import Any, Final, NamedTuple, TypeVar

import msgspec
import sqlalchemy as sa

from kilonova.sql.connection import Connection
from kilonova.takeover.problems import CONVERSION_ERRORS, RowDamaged

Row = dict[str, Any]

T = TypeVar("T")

EPOCH = datetime(1970, 1, 1)
INTEGERS: Final = range(-(2**31), 2**31)
"""The values of an INTEGER column."""
_BIG_INTEGERS: Final = range(-(2**63), 2**63)


class _Column(NamedTuple):
    name: str
    kind: type
    length: int | None
    nullable: bool
    default: Any
    integers: range


@cache
def _describe(table: sa.Table) -> tuple[_Column, ...]:
    return tuple(
        _Column(
            str(column.name),
            object if isinstance(column.type, sa.JSON) else column.type.python_type,
            getattr(column.type, "length", None),
            bool(column.nullable),
            EPOCH if column.name == "created_at" else _get_scalar_default(column),
            _BIG_INTEGERS if isinstance(column.type, sa.BigInteger) else INTEGERS,
        )
        for column in table.columns
    )


def _get_scalar_default(column: sa.Column[Any]) -> Any:
    return column.default.arg if isinstance(column.default, sa.ColumnDefault) and column.default.is_scalar else None


def fit(table: sa.Table, row: Mapping[str, Any], **values: Any) -> Row:
    """Return a row for one of Kilonova's tables, from `values` and from the columns of the same names in `row`.

    Raises RowDamaged for a value that one of the supported databases would refuse or cut.
    """
    fitted = {}
    for name, kind, length, nullable, default, integers in _describe(table):
        value = values[name] if name in values else row.get(name)
        if value is None:
            if not nullable and (value := default) is None:
                raise RowDamaged(f"{table.name}.{name} is NULL")
        elif kind is str:
            value = str(value)
            if "\0" in value or (length and len(value) > length):
                raise RowDamaged(f"{table.name}.{name} has a null character or more than {length} characters")
        elif kind is bool:
            value = bool(value)
        elif not isinstance(value, float | int if kind is float else kind):
            raise RowDamaged(f"{table.name}.{name} is not a valid {kind.__name__}")
        elif kind is int and value not in integers:
            raise RowDamaged(f"{table.name}.{name} is out of range")
        fitted[name] = value
    return fitted


def fit_without_id(table: sa.Table, row: Mapping[str, Any], **values: Any) -> Row:
    """Return a row as `fit` does, whose id the database generates."""
    return without_id(fit(table, row, id=0, **values))


def without_id(row: Mapping[str, Any]) -> Row:
    """Return a row whose id the database generates."""
    return {name: value for name, value in row.items() if name != "id"}


def fit_history(table: sa.Table, row: Mapping[str, Any], **values: Any) -> Row:
    """Return a row as `fit` does, for a record that nothing acts on. Texts are cut, and a missing one is empty."""
    for name, kind, length, nullable, default, _ in _describe(table):
        value = values[name] if name in values else row.get(name)
        if kind is str and value is not None:
            values[name] = str(value).replace("\0", "\ufffd")[:length]
        elif kind is str and not nullable and default is None:
            values[name] = ""
    return fit(table, row, **values)


def is_current(row: Mapping[str, Any]) -> bool:
    """Return whether Nova's queries find a row. They do not if its column `deleted` is NULL."""
    return bool(row.get("deleted", 0) == 0)


@contextmanager
def parsing(column: str) -> Iterator[None]:
    """Turn the errors of reading a malformed document into RowDamaged, which names its column."""
    try:
        yield
    except RowDamaged:
        raise
    except CONVERSION_ERRORS as error:
        raise RowDamaged(f"{column} cannot be read ({type(error).__name__})") from error


def check_types(value: T) -> T:
    """Return a struct that was built from a document. Raises ValueError unless its fields have the declared types."""
    msgspec.convert(msgspec.to_builtins(value), type(value))
    return value


def insert(connection: Connection, table: sa.Table, rows: list[Row]) -> None:
    """Insert rows into one of Kilonova's tables."""
    if rows:
        connection.execute(_build_insert(table), rows)


@cache
def _build_insert(table: sa.Table) -> sa.Insert:
    return table.insert()


def advance_sequences(connection: Connection | sa.Connection, tables: Iterable[sa.Table]) -> None:
    """Make PostgreSQL generate ids above those that were inserted. The other databases do that by themselves."""
    for table in tables if connection.dialect.name == "postgresql" else ():
        if table.autoincrement_column is not None:
            following = sa.select(sa.func.coalesce(sa.func.max(table.c.id), 0) + 1).scalar_subquery()
            sequence = sa.func.pg_get_serial_sequence(table.name, "id")
            connection.execute(sa.select(sa.func.setval(sequence, following, sa.false())))


def group_by(rows: Iterable[Row], column: str) -> dict[Any, list[Row]]:
    """Return the rows by their value in a column, in their order."""
    groups: dict[Any, list[Row]] = {}
    for row in rows:
        groups.setdefault(row[column], []).append(row)
    return groups
