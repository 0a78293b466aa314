"""Searches in JSON columns give the same results on every database, for any characters."""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from kilonova.sql import migrate
from kilonova.sql.engine import Database
from kilonova.sql.json_search import array_contains, object_contains
from kilonova.sql.types import Json
from tests.databases import DatabasePool

TEXTS = (
    "a", "A", "á", "a\u0301", "a ", "ß", "ss", "😀", "😁", "", " ", '"', "\\", '\\"', "'", "/", "\\/", "%", "$", "$.a",
    "a.b", "1", "1.0", "true", "null", "[]", '{"a":"b"}', "\n", "\\n", "\t", "\x01", "\x7f",
    "\u2028", "\\u0041", "x" * 3000,
)  # fmt: skip
METADATA = sa.MetaData()
DOCUMENTS = sa.Table(
    "documents",
    METADATA,
    sa.Column("id", sa.Integer, primary_key=True),
    sa.Column("items", Json),
    sa.Column("entries", Json),
)
FIRST, SECOND = (sa.bindparam(name, type_=sa.String) for name in ("first", "second"))
BY_ITEM = sa.select(DOCUMENTS.c.id).where(array_contains(DOCUMENTS.c["items"], FIRST))
BY_ENTRY = sa.select(DOCUMENTS.c.id).where(object_contains(DOCUMENTS.c.entries, FIRST, SECOND))


@pytest.fixture
def documents(shared: DatabasePool, kind: str) -> Database:
    """For each text one row with it as an item, a key and a value, beside things that all rows have."""
    database = shared.empty(kind, "documents", METADATA)
    with database.write() as connection:
        connection.execute(
            sa.insert(DOCUMENTS),
            [
                {"id": number, "items": ["common", text], "entries": {"common": "x", "key": text, f"={text}": "value"}}
                for number, text in enumerate(TEXTS, 1)
            ],
        )
    return database


def test_a_text_is_found_in_the_one_row_that_has_it(documents: Database) -> None:
    with documents.read() as connection:
        for number, text in enumerate(TEXTS, 1):
            found = [
                connection.execute(statement, {"first": first, "second": second}).scalars()
                for statement, first, second in (
                    (BY_ITEM, text, ""),
                    (BY_ENTRY, "key", text),
                    (BY_ENTRY, f"={text}", "value"),
                )
            ]
            assert found == [[number]] * 3, text


@pytest.mark.parametrize("url", ["sqlite:///unused.db", "mysql+pymysql://127.0.0.1/unused"])
def test_migrations_write_json_without_escapes_as_all_other_code_does(url):
    """MariaDB does not find escaped text, and the first engine of a process compiles the statements of all others."""
    dialect = migrate._create_engine(Database(url)).dialect
    assert Json.dialect_impl(dialect).bind_processor(dialect)(["á"]) == '["á"]'


def test_what_no_row_has_is_not_found(documents: Database) -> None:
    with documents.read() as connection:
        assert connection.execute(BY_ITEM, {"first": "key"}).all() == []
        assert connection.execute(BY_ENTRY, {"first": "common", "second": "y"}).all() == []
        assert connection.execute(BY_ENTRY, {"first": "uncommon", "second": "x"}).all() == []
