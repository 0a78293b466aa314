from __future__ import annotations

import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.sql import migrate
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.types import new_metadata
from tests.databases import DatabasePool
from tests.support.concurrency import run_threads

FIRST = """
import sqlalchemy as sa
from alembic import op
revision, down_revision = "0001", None
def upgrade():
    op.create_table("parents", sa.Column("id", sa.Integer, primary_key=True), sa.Column("name", sa.String(9)))
    op.create_table("children", sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("parent", sa.Integer, sa.ForeignKey("parents.id", ondelete="CASCADE", name="fk_p"), nullable=False))
"""
SECOND = """
import sqlalchemy as sa
from alembic import op
revision, down_revision = "0002", "0001"
def upgrade():
    with op.batch_alter_table("parents", recreate="always") as batch:
        batch.add_column(sa.Column("colour", sa.String(9)))
"""
FAILING = SECOND.replace('"0002", "0001"', '"0003", "0002"') + "    raise ValueError('half way')\n"
ENV = "from kilonova.sql import alembic_env\nimport sqlalchemy as sa\nalembic_env.run(sa.MetaData())\n"


def tables(*, colour: bool) -> sa.MetaData:
    metadata = new_metadata()
    more = [sa.Column("colour", sa.String(9))] if colour else []
    sa.Table("parents", metadata, sa.Column("id", sa.Integer, primary_key=True), sa.Column("name", sa.String(9)), *more)
    parent: sa.Column[int] = sa.Column("parent", sa.ForeignKey("parents.id", ondelete="CASCADE"), nullable=False)
    sa.Table("children", metadata, sa.Column("id", sa.Integer, primary_key=True), parent)
    return metadata


@pytest.fixture
def scripts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The package `family_revisions`, with one revision."""
    folder = tmp_path / "family_revisions"
    (folder / "versions").mkdir(parents=True)
    (folder / "__init__.py").touch()
    (folder / "env.py").write_text(ENV)
    (folder / "versions/0001_family.py").write_text(FIRST)
    monkeypatch.syspath_prepend(str(tmp_path))
    yield folder
    sys.modules.pop("family_revisions", None)


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    database = Database(f"sqlite:///{tmp_path}/family.sqlite")
    yield database
    database.dispose()


def rows(database: Database, statement: str) -> list[tuple[Any, ...]]:
    with database.read() as connection:
        return [tuple(row) for row in connection.execute(sa.text(statement))]


def test_a_new_database_gets_every_table_its_seed_and_the_newest_stamp(scripts: Path, database: Database) -> None:
    (scripts / "versions/0002_colour.py").write_text(SECOND)

    def seed(connection: Connection) -> None:
        connection.execute(sa.text("INSERT INTO parents (name) VALUES ('Eve')"))

    for _ in range(2):
        migrate.prepare(database, tables(colour=True), "family_revisions", seed=seed)
    assert migrate.get_revision(database) == "0002"
    assert rows(database, "SELECT name, colour FROM parents") == [("Eve", None)]


@pytest.mark.integration
def test_making_a_new_database_does_not_load_alembic(tmp_path: Path) -> None:
    program = (
        "import sys\nfrom kilonova.sql import migrate\nfrom kilonova.sql.engine import Database\n"
        "from kilonova.db.cell_schema import metadata\n"
        f"migrate.prepare(Database('sqlite:///{tmp_path}/x.sqlite'), metadata, 'kilonova.db.migrations.cell')\n"
        "print('alembic' in sys.modules)"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"


def test_an_older_database_runs_what_it_lacks_and_keeps_its_rows(scripts: Path, database: Database) -> None:
    migrate.prepare(database, tables(colour=False), "family_revisions")
    with database.write() as connection:
        connection.execute(sa.text("INSERT INTO parents (id, name) VALUES (1, 'Eve')"))
        connection.execute(sa.text("INSERT INTO children (parent) VALUES (1)"))
    (scripts / "versions/0002_colour.py").write_text(SECOND)
    migrate.prepare(database, tables(colour=True), "family_revisions")
    assert migrate.get_revision(database) == "0002"
    assert rows(database, "SELECT name, colour FROM parents") == [("Eve", None)]
    assert rows(database, "SELECT parent FROM children") == [(1,)]


def test_a_revision_that_fails_leaves_the_database_as_it_was(scripts: Path, database: Database) -> None:
    migrate.prepare(database, tables(colour=False), "family_revisions")
    (scripts / "versions/0002_colour.py").write_text(SECOND)
    (scripts / "versions/0003_failing.py").write_text(FAILING)
    with pytest.raises(ValueError, match="half way"):
        migrate.prepare(database, tables(colour=True), "family_revisions")
    assert migrate.get_revision(database) == "0001"
    assert {column["name"] for column in sa.inspect(database._reader).get_columns("parents")} == {"id", "name"}


def test_a_database_from_a_newer_version_is_refused(scripts: Path, database: Database) -> None:
    migrate.prepare(database, tables(colour=False), "family_revisions")
    with database.write() as connection:
        connection.execute(sa.text("UPDATE alembic_version SET version_num = '0777'"))
    with pytest.raises(migrate.DatabaseNewer, match="0777"):
        migrate.prepare(database, tables(colour=False), "family_revisions")
    assert migrate.get_revision(database) == "0777"


def test_a_database_with_somebody_elses_tables_is_refused_and_left_alone(scripts: Path, database: Database) -> None:
    with database.write() as connection:
        connection.execute(sa.text("CREATE TABLE parents (surname VARCHAR(9))"))
    with pytest.raises(migrate.DatabaseForeign, match="parents"):
        migrate.prepare(database, tables(colour=False), "family_revisions")
    assert sa.inspect(database._reader).get_table_names() == ["parents"]


@pytest.mark.parametrize(
    ("table", "version"),
    [("alembic_version", "cdeec0c85668"), ("alembic_version", "422ece571366"), ("migrate_version", "87")],
)
def test_a_database_of_nova_or_placement_is_left_alone_and_the_error_names_the_takeover(
    scripts, database, table, version
):
    with database.write() as connection:
        connection.execute(sa.text(f"CREATE TABLE {table} (version_num VARCHAR(32))"))
        connection.execute(sa.text(f"INSERT INTO {table} VALUES ('{version}')"))
    with pytest.raises(migrate.DatabaseOfOpenStack, match="kilonova import nova"):
        migrate.prepare(database, tables(colour=False), "family_revisions", main_table="parents")
    with pytest.raises(migrate.DatabaseOfOpenStack if table == "alembic_version" else migrate.DatabaseEmpty):
        migrate.require(database, "family_revisions")
    assert sa.inspect(database._reader).get_table_names() == [table]


def test_tables_whose_making_was_cut_short_are_completed(scripts: Path, database: Database) -> None:
    with database.write() as connection:
        connection.execute(sa.text("CREATE TABLE alembic_version (version_num VARCHAR(32) PRIMARY KEY)"))
        connection.execute(sa.text("INSERT INTO alembic_version VALUES ('making')"))
    tables(colour=False).tables["parents"].create(database._writer)
    migrate.prepare(database, tables(colour=False), "family_revisions")
    assert migrate.get_revision(database) == "0001"
    assert set(sa.inspect(database._reader).get_table_names()) == {"alembic_version", "children", "parents"}


@pytest.mark.integration
def test_several_may_prepare_one_database_at_once(scripts: Path, database: Database) -> None:
    def prepare() -> None:
        own = Database(str(database.url))
        try:
            migrate.prepare(own, tables(colour=False), "family_revisions", seed=lambda c: seeds.append(1))
        finally:
            own.dispose()

    seeds: list[int] = []
    run_threads([threading.Thread(target=prepare) for _ in range(6)])
    assert seeds == [1]


@pytest.mark.integration
def test_a_database_that_another_process_prepares_is_waited_for_and_then_named(
    shared: DatabasePool, monkeypatch: pytest.MonkeyPatch
) -> None:
    database = shared.empty("mariadb", "busy", sa.MetaData())
    monkeypatch.setattr(migrate, "_MARIADB_LOCK", sa.text("SELECT GET_LOCK(:name, 0)"))  # for a minute otherwise
    with database.read() as other:
        name = {"name": f"kilonova.tables.{database.url.database}"[:64]}
        assert other.execute(sa.text("SELECT GET_LOCK(:name, 0)"), name).scalar() == 1
        with pytest.raises(migrate.DatabaseBusy, match="Another process has been changing the tables of "):
            migrate.create_missing(database, tables(colour=False))
        other.execute(sa.text("SELECT RELEASE_LOCK(:name)"), name)


WITHOUT_MEMORY = """
from sqlalchemy import text
from kilonova.sql import migrate, types

def seed(connection):
    for statement in ("CREATE TABLE big AS SELECT zeroblob(9000000)", "PRAGMA hard_heap_limit = 15000000"):
        connection.execute(text(statement))
    print("filled")

migrate.build_template(types.new_metadata(), "kilonova.embedded.network.migrations", seed)
"""


@pytest.mark.integration
def test_a_template_that_does_not_fit_into_memory_raises_memory_error():
    command = [sys.executable, "-c", WITHOUT_MEMORY]  # SQLite's limit cannot be raised again
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (done.stdout, done.stderr.splitlines()[-1]) == ("filled\n", "MemoryError"), done.stderr
