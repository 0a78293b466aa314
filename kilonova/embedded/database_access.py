"""Database helpers of the embedded services: schema setup, row access to one table, and transactions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, TypeVar

import sqlalchemy as sa

from kilonova.core.errors import Conflict, Invalid
from kilonova.embedded.project_usage import ProjectUsage
from kilonova.sql import migrate
from kilonova.sql.connection import Connection, Result
from kilonova.sql.engine import Database

Row = dict[str, Any]
T = TypeVar("T")


class Duplicate(Conflict):
    code, message = "duplicate", "A resource with these values already exists."


class MarkerNotFound(Invalid):
    code, message = "marker_not_found", "The marker {marker} could not be found."


class Unstorable(Invalid):
    code, message = "unstorable", "A value is too long, or holds a character that cannot be kept."


class BadFilter(Invalid):
    code, message = "bad_filter", "{value!r} is not a valid value of {name}."


def open_tables(database: Database, metadata: sa.MetaData, service: str) -> None:
    """Create or migrate the tables of an embedded service (identity, images, network or volumes).

    A database without an Alembic revision is treated as revision 0001, because Kilonova 0.1.0 did not record one.
    Errors of `sql.migrate.prepare` propagate.
    """
    migrate.prepare(database, metadata, f"kilonova.embedded.{service}.migrations", unstamped="0001")


class Rows:
    """A data access object for one table, with cached statements. Rows are plain dictionaries.

    A `where` argument maps columns to values, combined with AND: a list means IN, and None means IS NULL. Values that
    the database rejects raise Unstorable.
    """

    def __init__(self, table: sa.Table, key: str = "id", usage: ProjectUsage | None = None) -> None:
        """Wrap a table whose rows are identified by `key`; `usage` has the quota counters to update."""
        self.table = table
        self.key = key
        self._usage = usage
        self._insert = sa.insert(table)
        self._lengths = {
            column.name: column.type.length
            for column in table.columns
            if isinstance(column.type, sa.String) and column.type.length
        }

    def get(self, connection: Connection, key: str, *, lock: bool = False) -> Row | None:
        """Return the row with this key, or None. With `lock`, lock the row until the transaction ends."""
        rows = self.find(connection, {self.key: key}, lock=lock)
        return rows[0] if rows else None

    def find(
        self,
        connection: Connection,
        where: Mapping[str, Any] | None = None,
        *tests: sa.ColumnElement[bool],
        lock: bool = False,
        **values: Any,
    ) -> list[Row]:
        """Return all rows that match `where`, in no particular order.

        tests: additional SQL conditions, whose bind parameters are in `values`.
        lock: lock the rows until the transaction ends.
        """
        where = where or {}
        result = run(
            connection, _build_select(self.table, _get_shape(where), lock, tests), _build_params(where) | values
        )
        return result.mappings()

    def any(self, connection: Connection, where: Mapping[str, Any]) -> bool:
        """Return whether any row matches `where`, reading at most one row."""
        return run(connection, _build_exists(self.table, _get_shape(where)), _build_params(where)).first() is not None

    def insert(self, connection: Connection, values: Mapping[str, Any]) -> None:
        """Insert a row. Raises Duplicate if it violates a primary key or unique constraint."""
        if any(len(str(values.get(name) or "")) > length for name, length in self._lengths.items()):
            raise Unstorable  # SQLite would store it, unlike the other databases
        run(connection, self._insert, values)
        if self._usage is not None:
            self._usage.add(connection, self.table, [values])

    def update(self, connection: Connection, where: str | Mapping[str, Any], values: Mapping[str, Any]) -> int:
        """Update the rows selected by `where` (a key, or column values to match), and return their number.

        The number lets callers implement compare-and-swap.
        """
        where = {self.key: where} if isinstance(where, str) else where
        if not values:
            return len(self.find(connection, where))
        return run(
            connection, _build_update(self.table, _get_shape(where)), {**_build_params(where), **values}
        ).rowcount

    def delete(self, connection: Connection, where: str | Mapping[str, Any]) -> int:
        """Delete the row with a key, or all rows matching a condition, and return the count."""
        where = {self.key: where} if isinstance(where, str) else where
        if self._usage is not None:
            self._usage.add(connection, self.table, self.find(connection, where, lock=True), -1)
        return run(connection, _build_delete(self.table, _get_shape(where)), _build_params(where)).rowcount

    def remove(self, connection: Connection, row: Row) -> None:
        """Delete a row that this transaction has already read; unlike `delete`, this does not read it again."""
        where = {self.key: row[self.key]}
        removed = run(connection, _build_delete(self.table, _get_shape(where)), _build_params(where)).rowcount
        if self._usage is not None and removed:
            self._usage.add(connection, self.table, [row], -1)

    def parse_filters(self, arguments: Mapping[str, str | Sequence[str]]) -> dict[str, Any]:
        """Convert the query parameters that name a column into a `where` mapping with the columns' types.

        Raises BadFilter for a value that is invalid for its column.
        """
        where: dict[str, Any] = {}
        for name, raw in arguments.items():
            column = self.table.columns.get(name)
            if column is not None:
                texts = [raw] if isinstance(raw, str) else list(raw)
                values = [_parse_value(name, column.type, text) for text in texts]
                where[name] = values[0] if len(values) == 1 else values
        return where


def paginate(
    rows: Iterable[Row],
    *,
    sort: Sequence[tuple[str, str]] = (("created_at", "desc"), ("id", "desc")),
    limit: int | None = None,
    marker: str | None = None,
    key: str = "id",
) -> tuple[list[Row], bool]:
    """Sort and paginate rows in memory; return the page and whether more rows follow.

    sort: (column, "asc" or "desc") pairs, most significant first; nulls sort lowest.
    marker: the `key` value of the previous page's last row.
    Raises MarkerNotFound if no row has it.
    """
    ordered = list(rows)
    first: dict[str, str] = {}
    for name, direction in sort:
        first.setdefault(name, direction)  # repetitions change nothing
    for name, direction in reversed(first.items()):
        ordered.sort(key=lambda row: (row[name] is not None, row[name]), reverse=direction == "desc")
    start = 0
    if marker is not None:
        start = next((index + 1 for index, row in enumerate(ordered) if row[key] == marker), 0)
        if not start:
            raise MarkerNotFound(marker=marker)
    end = len(ordered) if limit is None else start + limit
    return ordered[start:end], end < len(ordered)


def run(connection: Connection, statement: sa.Executable, params: Mapping[str, Any]) -> Result:
    """Execute a statement, translating integrity errors to Duplicate and data errors to Unstorable."""
    try:
        return connection.execute(statement, params)
    except sa.exc.IntegrityError as error:
        raise Duplicate from error
    except sa.exc.DataError as error:
        raise Unstorable from error


def _parse_value(name: str, kind: sa.types.TypeEngine[Any], text: str) -> Any:
    if isinstance(kind, sa.DateTime | sa.JSON):
        raise BadFilter(name=name, value=text)
    if isinstance(kind, sa.Boolean):
        if text.lower() not in ("true", "false", "1", "0"):
            raise BadFilter(name=name, value=text)
        return text.lower() in ("true", "1")
    if isinstance(kind, sa.Integer):
        is_number = text.isascii() and text.removeprefix("-").isdigit() and len(text) < 12
        if not is_number or not (isinstance(kind, sa.BigInteger) or -(2**31) <= int(text) < 2**31):
            raise BadFilter(name=name, value=text)
        return int(text)
    return text


_Shape = tuple[tuple[str, str], ...]


def _get_shape(where: Mapping[str, Any]) -> _Shape:
    return tuple(
        (name, "null" if value is None else "in" if isinstance(value, list | tuple | set) else "is")
        for name, value in where.items()
    )


def _build_params(where: Mapping[str, Any]) -> dict[str, Any]:
    return {
        f"w_{name}": list(value) if isinstance(value, tuple | set) else value
        for name, value in where.items()
        if value is not None
    }


def _build_where(table: sa.Table, shape: _Shape) -> list[sa.ColumnElement[bool]]:
    tests: list[sa.ColumnElement[bool]] = []
    for name, kind in shape:
        column = table.c[name]
        if kind == "null":
            tests.append(column.is_(None))
        elif kind == "in":
            tests.append(column.in_(sa.bindparam(f"w_{name}", type_=column.type, expanding=True)))
        else:
            tests.append(column == sa.bindparam(f"w_{name}", type_=column.type))
    return tests


@lru_cache(512)
def _build_select(
    table: sa.Table, shape: _Shape, lock: bool, tests: tuple[sa.ColumnElement[bool], ...]
) -> sa.Select[Any]:
    statement = sa.select(table).where(*_build_where(table, shape), *tests)
    return statement.with_for_update() if lock else statement


@lru_cache(512)
def _build_exists(table: sa.Table, shape: _Shape) -> sa.Select[Any]:
    return sa.select(sa.literal(1)).select_from(table).where(*_build_where(table, shape)).limit(1)


@lru_cache(512)
def _build_update(table: sa.Table, shape: _Shape) -> sa.Update:
    return sa.update(table).where(*_build_where(table, shape))


@lru_cache(512)
def _build_delete(table: sa.Table, shape: _Shape) -> sa.Delete:
    return sa.delete(table).where(*_build_where(table, shape))


def transact(database: Database, work: Callable[[Connection], T], attempts: int = 6) -> T:
    """Run `work` in a write transaction and return its result, retrying after a concurrency conflict.

    Conflicts are unique or foreign key violations caused by another request, and deadlocks on PostgreSQL and MariaDB.
    Raises Duplicate if the last attempt also violates a constraint.
    """
    for remaining in reversed(range(attempts)):
        try:
            with database.write() as connection:
                return work(connection)
        except Duplicate:
            if not remaining:
                raise
        except sa.exc.IntegrityError as error:
            if not remaining:
                raise Duplicate from error
        except sa.exc.OperationalError as error:
            if not remaining or not _is_deadlock(error.orig):
                raise
    raise Duplicate


def _is_deadlock(error: BaseException | None) -> bool:
    # PostgreSQL: serialization_failure, deadlock_detected; MariaDB: ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK.
    if error is None:
        return False
    return getattr(error, "sqlstate", None) in ("40001", "40P01") or error.args[:1] in ((1205,), (1213,))
