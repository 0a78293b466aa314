"""Creation of database schemas, and upgrades with Alembic revisions.

A new database gets all tables from their definitions and is stamped with the newest revision; an existing one runs the
missing revisions. alembic is imported only for an upgrade. Several processes may prepare one database concurrently.

Revisions form a single sequence without branches: `versions/0001_initial.py`, `versions/0002_….py`; the number is the
revision's id.
"""

from __future__ import annotations

import fnmatch
import importlib.util
import os
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import Connection
from sqlalchemy.pool import NullPool, StaticPool

from kilonova.core.errors import Conflict, Unavailable
from kilonova.sql import connection as own
from kilonova.sql.engine import JSON_CODEC, Database
from kilonova.sql.urls import create_engine

VERSION_TABLE = "alembic_version"
INCOMPLETE = "making"
"""The revision stored while the tables are being created. It remains after a crash on MariaDB, where DDL commits."""
_LOCK_SECONDS = 60
_JOURNAL_MODE, _WAL = slice(18, 20), b"\2\2"  # in the header of an SQLite file; a database in memory cannot set it
_POSTGRESQL_LOCK = sa.text("SELECT pg_advisory_xact_lock(hashtext('kilonova.tables'))")
_MARIADB_LOCK = sa.text(f"SELECT GET_LOCK(:name, {_LOCK_SECONDS})")
_MARIADB_UNLOCK = sa.text("SELECT RELEASE_LOCK(:name)")

_version = sa.Table(
    VERSION_TABLE,
    sa.MetaData(),
    sa.Column("version_num", sa.String(32), nullable=False),
    sa.PrimaryKeyConstraint("version_num", name=f"{VERSION_TABLE}_pkc"),  # alembic's name for it
)
_has_version_table = sa.text(f"SELECT name FROM sqlite_master WHERE name = '{VERSION_TABLE}'")
_read_stamp = sa.select(_version.c.version_num)


class DatabaseNewer(Conflict):
    code = "database_newer"
    message = (
        "The database {database} is at revision {revision}, which this version of Kilonova does not know:"
        " a newer version wrote it, so use that one."
    )


class DatabaseOlder(Unavailable):
    code = "database_older"
    message = "The database {database} is at revision {revision} and not at {newest} yet: run `kilonova db sync`."


class DatabaseEmpty(Unavailable):
    code, message = "database_empty", "The database {database} has no tables yet: run `kilonova db sync`."


class DatabaseForeign(Conflict):
    code = "database_foreign"
    message = "The database {database} has a table {table} that Kilonova did not create: give it a database of its own."


class DatabaseOfOtherKind(Conflict):
    code = "database_of_other_kind"
    message = "The database {database} has another schema, without a table {table}: give each a database of its own."


class DatabaseBusy(Conflict):
    code = "database_busy"
    message = "Another process has been changing the tables of {database} for more than {seconds} seconds."


def prepare(
    database: Database,
    metadata: sa.MetaData,
    scripts: str,
    *,
    seed: Callable[[own.Connection], None] | None = None,
    unstamped: str | None = None,
    main_table: str | None = None,
) -> None:
    """Create the tables of `metadata`, or upgrade them with the Alembic revisions of the package `scripts`.

    seed: a function that inserts the initial rows, in the transaction that creates the tables.

    unstamped: the revision to assume for a database that has tables but no Alembic version, because it predates the
    first revision.

    main_table: a table that every revision has. Different schemas use the same revision numbers.

    Raises DatabaseNewer, DatabaseForeign, DatabaseOfOtherKind and DatabaseBusy, which leave the database unchanged.
    """
    known = list_revisions(scripts)
    if get_revision(database) == known[-1]:
        return
    engine = _create_engine(database)
    try:
        with engine.connect() as connection, _locked_transaction(connection):
            current = _read_revision(connection)
            if current is None and unstamped is not None and _has_any_table(connection, metadata):
                current = _write_first_stamp(connection, unstamped)
            if current in (None, INCOMPLETE):
                _create(connection, metadata, known[-1], seed)
            elif main_table and not sa.inspect(connection).has_table(main_table):
                raise DatabaseOfOtherKind(database=_mask_url(connection), table=main_table)
            elif current not in known:
                raise DatabaseNewer(database=_mask_url(connection), revision=current)
            elif current != known[-1]:
                _upgrade(connection, scripts)
    finally:
        engine.dispose()


def build_template(metadata: sa.MetaData, scripts: str, seed: Callable[[own.Connection], None] | None = None) -> bytes:
    """Return the bytes of a new SQLite file with the schema that `prepare` creates.

    Writing these bytes is much faster than creating the tables.
    """
    engine = sa.create_engine("sqlite://", poolclass=StaticPool, **JSON_CODEC)
    try:
        with engine.connect() as connection:
            _create(connection, metadata, list_revisions(scripts)[-1], seed)
            connection.commit()
            try:
                content = bytearray(connection.connection.serialize())
            except sqlite3.OperationalError as error:  # Python's message omits the cause: no memory for the copy
                raise MemoryError from error
    finally:
        engine.dispose()
    content[_JOURNAL_MODE] = _WAL
    return bytes(content)


def create_missing(database: Database, metadata: sa.MetaData) -> None:
    """Create the missing tables of `metadata` in a database that does not use Alembic. Raises DatabaseBusy."""
    with database.connect_for_inspection() as connection:
        if metadata.tables.keys() <= set(sa.inspect(connection).get_table_names()):
            return
    engine = _create_engine(database)
    try:
        with engine.connect() as connection, _locked_transaction(connection):
            if not sa.inspect(connection).get_table_names():
                set_exact_collation(connection)
            metadata.create_all(connection)
    finally:
        engine.dispose()


def require(database: Database, scripts: str) -> None:
    """Raise DatabaseEmpty, DatabaseOlder or DatabaseNewer unless the database is at the newest revision."""
    known, current = list_revisions(scripts), get_revision(database)
    masked = database.url.render_as_string(hide_password=True)
    if current in (None, INCOMPLETE):
        raise DatabaseEmpty(database=masked)
    if current not in known:
        raise DatabaseNewer(database=masked, revision=current)
    if current != known[-1]:
        raise DatabaseOlder(database=masked, revision=current, newest=known[-1])


def get_revision(database: Database) -> str | None:
    """Return the revision in a database's version table; None if it has no such table."""
    if database.dialect == "sqlite":  # ten times as fast as SQLAlchemy's inspection
        with database.read() as reader:
            return reader.execute(_read_stamp).scalar() if reader.execute(_has_version_table).first() else None
    with database.connect_for_inspection() as connection:
        return _read_revision(connection)


def list_revisions(scripts: str) -> list[str]:
    """Return the ids of a package's revisions, oldest first."""
    names = fnmatch.filter(os.listdir(_find_package_dir(scripts) / "versions"), "[0-9]*_*.py")
    return sorted(name.split("_")[0] for name in names)


def upgrade(database: Database, scripts: str, to: str = "head") -> None:
    """Run the missing revisions up to `to`. An empty database starts with the first one."""
    engine = _create_engine(database)
    try:
        with engine.connect() as connection, _locked_transaction(connection):
            if _read_revision(connection) is None:
                set_exact_collation(connection)
            _upgrade(connection, scripts, to)
    finally:
        engine.dispose()


def _create(
    connection: Connection, metadata: sa.MetaData, head: str, seed: Callable[[own.Connection], None] | None
) -> None:
    new = _read_revision(connection) is None
    if new:
        present = set(sa.inspect(connection).get_table_names())
        for table in metadata.sorted_tables:
            if table.name in present:
                raise DatabaseForeign(database=_mask_url(connection), table=table.name)
        set_exact_collation(connection)
        _version.create(connection, checkfirst=True)
        connection.execute(sa.insert(_version), {"version_num": INCOMPLETE})
    metadata.create_all(connection, checkfirst=not new)
    if seed is not None:
        seed(own.Connection(connection.connection, connection.dialect))
    connection.execute(sa.update(_version), {"version_num": head})


def _has_any_table(connection: Connection, metadata: sa.MetaData) -> bool:
    return not metadata.tables.keys().isdisjoint(sa.inspect(connection).get_table_names())


def _write_first_stamp(connection: Connection, revision: str) -> str:
    _version.create(connection)
    connection.execute(sa.insert(_version), {"version_num": revision})
    return revision


def _upgrade(connection: Connection, scripts: str, to: str = "head") -> None:
    from alembic import command
    from alembic.config import Config

    config = Config(attributes={"connection": connection})
    config.set_main_option("script_location", str(_find_package_dir(scripts)).replace("%", "%%"))
    command.upgrade(config, to)
    if connection.dialect.name == "sqlite":
        broken = connection.exec_driver_sql("PRAGMA foreign_key_check").all()
        if broken:
            raise RuntimeError(f"A revision of {scripts} left rows that violate foreign keys: {broken[:3]}")


def _create_engine(database: Database) -> sa.Engine:
    """Return an engine without a pool, for DDL.

    On SQLite it does not enforce foreign keys: alembic alters a table by copying and dropping it, and the drop would
    delete the rows that refer to it. The transaction holds the file's write lock from the start.
    """
    if database.watch is not None:
        options = {"paramstyle": own.POSITIONAL, "isolation_level": "READ COMMITTED", **JSON_CODEC}
        watched = create_engine(database.url, poolclass=NullPool, **options)
        database.watch.attach(watched)
        return watched
    settings = {"isolation_level": None, "timeout": _LOCK_SECONDS}
    engine = sa.create_engine(database.url, poolclass=NullPool, connect_args=settings, **JSON_CODEC)
    event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN IMMEDIATE"))
    return engine


@contextmanager
def _locked_transaction(connection: Connection) -> Iterator[None]:
    """Open a transaction under an advisory lock, so that only one process at a time changes the schema.

    On SQLite the write lock is sufficient. On PostgreSQL the lock is scoped to the transaction, since PgBouncer hands
    the session to other clients afterwards. On MariaDB it is scoped to the session, since each DDL statement commits.
    """
    if connection.dialect.name in ("sqlite", "postgresql"):
        with connection.begin():
            if connection.dialect.name == "postgresql":
                connection.execute(_POSTGRESQL_LOCK)
            yield
        return
    name = {"name": f"kilonova.tables.{connection.engine.url.database}"[:64]}
    if connection.execute(_MARIADB_LOCK, name).scalar() in (0, None):
        raise DatabaseBusy(database=_mask_url(connection), seconds=_LOCK_SECONDS)
    connection.commit()
    try:
        with connection.begin():
            yield
    finally:
        if not connection.invalidated:
            connection.execute(_MARIADB_UNLOCK, name)
            connection.commit()


def _read_revision(connection: Connection) -> str | None:
    if not sa.inspect(connection).has_table(VERSION_TABLE):
        return None
    revision: str | None = connection.execute(_read_stamp).scalar()
    return revision


def _mask_url(connection: Connection) -> str:
    """Return the database's address without its password."""
    return connection.engine.url.render_as_string(hide_password=True)


def _find_package_dir(scripts: str) -> Path:
    """Return the folder of a package, found without importing it."""
    spec = importlib.util.find_spec(scripts)
    if spec is None or spec.origin is None:
        raise ModuleNotFoundError(f"There is no package {scripts}", name=scripts)
    return Path(spec.origin).parent


def set_exact_collation(connection: Connection) -> None:
    """Set the default collation for new tables of this database. SQLite and PostgreSQL compare exactly anyway."""
    # The default collations of MariaDB and MySQL treat `a`, `A` and `á` as equal, all emoji as equal, and ignore
    # trailing spaces.
    if connection.dialect.name in ("mysql", "mariadb"):
        is_mariadb = getattr(connection.dialect, "is_mariadb", False)
        collation = "utf8mb4_nopad_bin" if is_mariadb else "utf8mb4_0900_bin"
        connection.exec_driver_sql(f"ALTER DATABASE CHARACTER SET utf8mb4 COLLATE {collation}")
