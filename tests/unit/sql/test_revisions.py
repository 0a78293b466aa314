"""The revisions of each database lead to the same tables as its definitions, on every kind of database at hand."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

from kilonova.core import ids
from kilonova.embedded.database_access import open_tables
from kilonova.placement.store.db_sync import prepare as prepare_placement
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from kilonova.sql.types import exists_in_dialect
from tests.databases import CLOUD, EMBEDDED, KINDS
from tests.deploy.temporary_databases import databases
from tests.support.concurrency import run_threads
from tools.migration import DATABASES

pytestmark = pytest.mark.slow(sample=4)
Make = Callable[[], Database]


@pytest.fixture(params=KINDS)
def empty(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Make]:
    """Makes empty databases, which are gone after the test."""
    with ExitStack() as stack:

        def make() -> Database:
            if request.param == "sqlite":
                made = Database(f"sqlite:///{tmp_path}/{ids.new_hex()}.sqlite")
            else:
                made = Database(stack.enter_context(databases(request.param, ("one",)))("one"))
            stack.callback(made.dispose)
            return made

        yield make


def shape(database: Database) -> dict[str, Any]:
    """Every table with its columns, keys and indexes, as the database itself tells it."""
    inspector = sa.inspect(database._reader)
    return {
        table: {
            "columns": [
                (column["name"], str(column["type"]), column["nullable"], str(column["default"]))
                for column in inspector.get_columns(table)
            ],
            "primary": inspector.get_pk_constraint(table),
            "unique": sorted(inspector.get_unique_constraints(table), key=str),
            "foreign": sorted(map(_foreign_key, inspector.get_foreign_keys(table)), key=str),
            "indexes": sorted(map(_index, inspector.get_indexes(table)), key=str),
            "remembers": _remembers_ids(database, table),
        }
        for table in inspector.get_table_names()
    }


def _index(found: Mapping[str, Any]) -> dict[str, Any]:
    """With the text of its condition, because expressions are never equal."""
    options = {name: str(option) for name, option in found.get("dialect_options", {}).items()}
    return {**found, "dialect_options": options}


def _remembers_ids(database: Database, table: str) -> bool:
    """Whether no id is given twice: SQLite has to be told, the others never do it."""
    if database.dialect != "sqlite":
        return True
    with database.read() as connection:
        made = sa.text("SELECT sql FROM sqlite_master WHERE name = :table")
        return "AUTOINCREMENT" in str(connection.execute(made, {"table": table}).scalar())


def _foreign_key(found: Mapping[str, Any]) -> dict[str, Any]:
    """Without the name that MariaDB itself gave it, which counts in the order of making."""
    return {key: value for key, value in found.items() if key != "name" or "_ibfk_" not in str(value)}


@pytest.mark.parametrize("name", DATABASES)
def test_revisions_from_nothing_lead_to_the_table_definitions(name: str, empty: Make) -> None:
    metadata, scripts = CLOUD[name], DATABASES[name]
    upgraded, made = empty(), empty()
    migrate.upgrade(upgraded, scripts)
    migrate.prepare(made, metadata, scripts)
    assert migrate.get_revision(upgraded) == migrate.get_revision(made)
    with upgraded._reader.connect() as connection:
        options = {"include_object": lambda item, *_: exists_in_dialect(item, connection.dialect.name)}
        assert compare_metadata(MigrationContext.configure(connection, opts=options), metadata) == []
    assert shape(upgraded) == shape(made)


@pytest.mark.parametrize("name", EMBEDDED)
def test_a_database_that_an_embedded_service_left_without_a_stamp_is_brought_up_to_date(name: str, empty: Make) -> None:
    left, made = empty(), empty()
    migrate.upgrade(left, DATABASES[name], "0001")
    with left.write() as connection:
        connection.execute(sa.text("DROP TABLE alembic_version"))
    for database in (left, made, left):
        open_tables(database, CLOUD[name], name)
    assert migrate.get_revision(left) == migrate.get_revision(made)
    assert shape(left) == shape(made)


def _prepare_network(database: Database) -> None:
    open_tables(database, CLOUD["network"], "network")


@pytest.mark.integration
@pytest.mark.parametrize("make", [prepare_placement, _prepare_network])
def test_processes_that_start_at_once_make_a_database_and_its_rows_only_once(
    empty: Make, make: Callable[[Database], None]
) -> None:
    database, together = empty(), threading.Barrier(6)

    def start() -> None:
        own = Database(database.url.render_as_string(hide_password=False))
        try:
            together.wait()
            make(own)
        finally:
            own.dispose()

    run_threads([threading.Thread(target=start) for _ in range(6)])
    make(database)


@pytest.mark.parametrize("name", DATABASES)
def test_revisions_are_one_line_whose_numbers_rise_by_one(name: str) -> None:
    known = migrate.list_revisions(DATABASES[name])
    assert known == [f"{number:04d}" for number in range(1, len(known) + 1)]
