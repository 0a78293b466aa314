"""Reads a database of either project in one read-only transaction, so that all its tables agree."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.sql import external_database
from kilonova.sql.engine import Database
from kilonova.sql.urls import mask_password
from kilonova.takeover import known_tables, records, releases
from kilonova.takeover.problems import REPAIR, TakeoverRefused
from kilonova.takeover.rows import Row

PAGE_SIZE: Final = 500
_Describe = Callable[[sa.Connection, Collection[str]], Mapping[str, sa.Table]]


@dataclass(frozen=True)
class Snapshot:
    """A connection with the definitions of its tables. Methods raise DatabaseUnreachable and DatabaseRejected."""

    connection: sa.Connection
    tables: Mapping[str, sa.Table]
    revision: str = ""

    @property
    def name(self) -> str:
        """The URL without its password."""
        return mask_password(self.connection.engine.url)

    def query(self, statement: sa.Select[*tuple[Any, ...]]) -> list[Row]:
        """Return the rows of a statement. Raises TakeoverRefused if a value cannot be read."""
        with external_database.translate_errors(self.connection.engine.url):
            result = self.connection.execute(statement)
            names = [str(name) for name in result.keys()]  # noqa: SIM118  # it is no dictionary
            try:
                rows = result.all()
            except (ValueError, TypeError):  # SQLite lets a column hold anything, and SQLAlchemy parses it
                tables = ", ".join(table.description for table in statement.get_final_froms())
                reason = f"The table {tables} in {self.name} has a malformed date or document. {REPAIR}"
                raise TakeoverRefused(reason=reason) from None
            return [dict(zip(names, row, strict=True)) for row in rows]

    def read(self, name: str, column: str | None = None, values: Collection[Any] = ()) -> list[Row]:
        """Return a table's rows in the order of its primary key: all, or those with one of `values` in a column."""
        table = self.tables[name]
        if column is None:
            return self.query(table.select().order_by(*table.primary_key))
        rows = self.query(table.select().where(table.c[column].in_(values))) if values else []
        keys = table.primary_key.columns.keys()  # with ORDER BY, MariaDB may prefer the primary key to the index
        return sorted(rows, key=lambda row: [row[key] for key in keys])

    def iter_pages(self, name: str, columns: Collection[str] = (), after: int = -1) -> Iterator[list[Row]]:
        """Yield a table's rows in pages, in the order of their ids. columns: only these. after: only higher ids."""
        table = self.tables[name]
        selected = sa.select(*(table.c[column] for column in columns)) if columns else table.select()
        ordered = selected.order_by(table.c.id).limit(PAGE_SIZE)
        page = self.query(ordered.where(table.c.id > after))
        while page:
            yield page
            page = self.query(ordered.where(table.c.id > page[-1]["id"]))

    def count(self, name: str, *conditions: sa.ColumnElement[bool]) -> int:
        """Return the number of a table's rows. The table need not have a definition."""
        table = self.tables.get(name, sa.table(name))
        return int(self.query(sa.select(sa.func.count().label("n")).select_from(table).where(*conditions))[0]["n"])


@contextmanager
def open_nova(url: str, *, is_api: bool) -> Iterator[Snapshot]:
    """Open a database of Nova. Raises TakeoverRefused for an unsupported release, and the errors of `open_snapshot`."""
    with external_database.open_snapshot(url) as connection:
        yield describe_nova(connection, is_api=is_api, describe=describe_columns)


@contextmanager
def open_own(database: Database, metadata: sa.MetaData) -> Iterator[Snapshot]:
    """Open a database of Kilonova, with the tables of an import if it has them. Raises as `open_snapshot`."""
    with external_database.open_snapshot(get_url(database)) as connection:
        kept = {table.name: table for table in (records.servers, records.facts) if records.exist(connection)}
        yield Snapshot(connection, {**metadata.tables, **kept})


def get_url(database: Database) -> str:
    """Return the URL of a database of Kilonova, with its password."""
    return database.url.render_as_string(hide_password=False)


def describe_nova(connection: sa.Connection, *, is_api: bool, describe: _Describe | None = None) -> Snapshot:
    """Read the revision and the tables of a database of Nova, by default with `reflect`. Raises TakeoverRefused."""
    names = set(sa.inspect(connection).get_table_names())
    revision = (
        connection.scalar(sa.text("SELECT version_num FROM alembic_version")) if "alembic_version" in names else None
    )
    name = mask_password(connection.engine.url)
    releases.require_supported(name, revision, is_api=is_api, has_legacy_version="migrate_version" in names)
    known = known_tables.API_COLUMNS if is_api else {*known_tables.CELL_COLUMNS, *known_tables.LEGACY_QUOTAS}
    return Snapshot(connection, (describe or reflect)(connection, known), revision or "")


def reflect(connection: sa.Connection, names: Collection[str]) -> Mapping[str, sa.Table]:
    """Read the definitions of tables. Raises DatabaseRejected if one is missing."""
    metadata = sa.MetaData()
    with warnings.catch_warnings(), external_database.translate_errors(connection.engine.url):
        warnings.simplefilter("ignore", sa.exc.SAWarning)  # about indexes, which do not matter
        metadata.reflect(connection, only=sorted(names), resolve_fks=False)
    return metadata.tables


def describe_columns(connection: sa.Connection, names: Collection[str]) -> Mapping[str, sa.Table]:
    """Return what `reflect` does, but only with columns and primary keys, which is several times as fast."""
    metadata, inspector = sa.MetaData(), sa.inspect(connection)
    with warnings.catch_warnings(), external_database.translate_errors(connection.engine.url):
        warnings.simplefilter("ignore", sa.exc.SAWarning)
        for name in sorted(names):
            columns = (sa.Column(row["name"], row["type"]) for row in inspector.get_columns(name))
            key = sa.PrimaryKeyConstraint(*inspector.get_pk_constraint(name)["constrained_columns"])
            sa.Table(name, metadata, *columns, key)
    return metadata.tables
