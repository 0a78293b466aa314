"""Databases that the tests of one pytest process reuse: created once per kind, emptied for each test."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Final

import pytest
import sqlalchemy as sa

from kilonova.all_in_one import database_templates
from kilonova.db import api_schema, cell_schema
from kilonova.embedded.database_access import open_tables
from kilonova.embedded.identity import tables as identity
from kilonova.embedded.images import tables as images
from kilonova.embedded.network import tables as network
from kilonova.embedded.volumes import tables as volumes
from kilonova.placement.store import schema as placement
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from tests.deploy.temporary_databases import SERVERS, databases

KINDS: Final = ("sqlite", *SERVERS)
CLOUD_KINDS: Final = ("sqlite", *(pytest.param(kind, marks=pytest.mark.repeats_sqlite) for kind in SERVERS))
"""The same as parameters for tests of a whole cloud."""
CLOUD: Final = {
    "api": api_schema.metadata, "cell": cell_schema.metadata, "cell_cell0": cell_schema.metadata,
    "placement": placement.metadata, "identity": identity.metadata, "images": images.metadata,
    "network": network.METADATA, "volumes": volumes.METADATA,
}  # fmt: skip
"""The databases of a whole cloud: name to tables."""
EMBEDDED: Final = ("identity", "images", "network", "volumes")
_POOL: Final = "max_pool_size = 2\nmax_overflow = 6"  # a cloud has sixteen pools, and servers their usual limits


@dataclass
class CloudDatabases:
    """The databases of a complete cloud. config: their lines in kilonova.conf, empty for SQLite."""

    kind: str
    config: str
    empty: Callable[[], None]
    taken: bool = False

    @contextmanager
    def held(self) -> Iterator[None]:
        """Reserve the databases during the block; two clouds on them would run each other's workflows."""
        assert not self.taken or self.kind == "sqlite", "another cloud of this process has these databases"
        self.taken = True
        try:
            yield
        finally:
            self.taken = False


class DatabasePool:
    """A pool of empty test databases, by kind and name."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder, self._stack = folder, stack
        self._made: dict[tuple[str, str], Database] = {}
        self._places: dict[str, CloudDatabases] = {}

    def empty(
        self, kind: str, name: str, metadata: sa.MetaData, make: Callable[[Database], None] | None = None
    ) -> Database:
        """The database of this name with the tables of `metadata` and no row in them, or with those that `make` makes.

        Numbers that a database gives to rows go on where they were. Skips the test where there is no server.
        """
        database = self._made.get((kind, name))
        if database is None:
            url = f"sqlite:///{self._folder}/{name}.db" if kind == "sqlite" else self._on_server(kind, (name,))(name)
            database = self._made[kind, name] = self._opened(url)
        else:
            _empty(database, metadata)
        (make or _making(metadata))(database)
        return database

    def cloud_databases(self, kind: str) -> CloudDatabases:
        """Return the databases for one cloud at a time. They have no tables before its first start."""
        if kind not in self._places:
            self._places[kind] = CloudDatabases(kind, "", lambda: None) if kind == "sqlite" else self._cloud(kind)
        return self._places[kind]

    def _cloud(self, kind: str) -> CloudDatabases:
        url = self._on_server(kind, tuple(CLOUD))
        known = {name: self._opened(url(name)) for name in CLOUD}
        groups = {
            "api_database": url("api"),
            "database": url("cell"),
            "placement_database": url("placement"),
            "embedded": url("identity").replace("_identity", "_{service}"),
        }
        lines = [f"[{group}]\nconnection = {one}" for group, one in groups.items()]
        config = "\n".join(lines).replace("\n[", f"\n{_POOL}\n[") + "\n"

        def empty() -> None:
            for name, database in known.items():
                _empty(database, CLOUD[name])
                database.dispose()  # a server has few connections, and the cloud takes many

        return CloudDatabases(kind, config, empty)

    def _on_server(self, kind: str, names: tuple[str, ...]) -> Callable[[str], str]:
        return self._stack.enter_context(databases(kind, names))

    def _opened(self, url: str) -> Database:
        database = Database(url, pool_size=1)
        self._stack.callback(database.dispose)
        return database


def _making(metadata: sa.MetaData) -> Callable[[Database], None]:
    """Embedded services stamp their databases, and run revisions on tables that have no stamp."""
    service = next((name for name in EMBEDDED if CLOUD[name] is metadata), None)
    if service is None:
        return partial(migrate.create_missing, metadata=metadata)
    return partial(open_tables, metadata=metadata, service=service)


@contextmanager
def shared(folder: Path) -> Iterator[DatabasePool]:
    """Yield the database pool, and drop its databases afterwards. folder: holds the SQLite files."""
    with ExitStack() as stack:
        yield DatabasePool(folder, stack)


@cache
def _have_rows(tables: tuple[sa.Table, ...]) -> sa.Select[*tuple[bool, ...]]:
    """Whether each of the tables has a row."""
    return sa.select(*(sa.exists(sa.select(1).select_from(table)) for table in tables))


def _empty(database: Database, metadata: sa.MetaData) -> None:
    """Only tables with rows: a statement for each of dozens of tables takes longer than most tests."""
    with database.write() as connection:
        there = set(sa.inspect(database._reader).get_table_names())
        tables = [table for table in metadata.sorted_tables if table.name in there and table.name not in _FIXED]
        if not tables:
            return
        filled = connection.execute(_have_rows(tuple(tables))).one()
        unchecked = database.dialect in ("mysql", "mariadb")  # where rows of one table that name each other cannot go
        if unchecked:
            connection.execute(sa.text("SET foreign_key_checks = 0"))
        for table, any_row in reversed(list(zip(tables, filled, strict=True))):
            if any_row:
                connection.execute(table.delete())
        if unchecked:
            connection.execute(sa.text("SET foreign_key_checks = 1"))


_FIXED: Final = {placement.change_heads.name}  # made with the tables, and never again


def create_sqlite(path: Path, schema: str) -> Database:
    """Open an SQLite file, which is first copied from the template of a schema if it is missing."""
    database_templates.create_missing(path, schema, durable=False)
    return Database(f"sqlite:///{path}")
