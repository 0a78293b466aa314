"""Searches in JSON columns give the same results on every database, for any characters."""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from kilonova.core.json import dump_str
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from kilonova.sql.json_search import array_contains, array_contains_all, object_contains_all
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
WANTED = sa.bindparam("wanted", type_=sa.String)
BY_ITEM = sa.select(DOCUMENTS.c.id).where(array_contains(DOCUMENTS.c["items"], WANTED))
BY_ITEMS = sa.select(DOCUMENTS.c.id).where(array_contains_all(DOCUMENTS.c["items"], WANTED))
BY_ENTRIES = sa.select(DOCUMENTS.c.id).where(object_contains_all(DOCUMENTS.c.entries, WANTED))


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
                connection.execute(statement, {"wanted": wanted}).scalars()
                for statement, wanted in (
                    (BY_ITEM, text),
                    (BY_ITEMS, dump_str([text])),
                    (BY_ITEMS, dump_str([text, "common", text])),
                    (BY_ENTRIES, dump_str({"key": text})),
                    (BY_ENTRIES, dump_str({f"={text}": "value"})),
                    (BY_ENTRIES, dump_str({f"={text}": "value", "common": "x", "key": text})),
                )
            ]
            assert found == [[number]] * 6, text


@pytest.mark.parametrize("url", ["sqlite:///unused.db", "mysql+pymysql://127.0.0.1/unused"])
def test_migrations_write_json_without_escapes_as_all_other_code_does(url):
    """MariaDB does not find escaped text, and the first engine of a process compiles the statements of all others."""
    dialect = migrate._create_engine(Database(url)).dialect
    assert Json.dialect_impl(dialect).bind_processor(dialect)(["á"]) == '["á"]'


def test_what_no_row_has_is_not_found(documents: Database) -> None:
    with documents.read() as connection:
        assert connection.execute(BY_ITEM, {"wanted": "key"}).all() == []
        assert connection.execute(BY_ITEMS, {"wanted": '["common","key"]'}).all() == []
        for entries in ({"common": "y"}, {"uncommon": "x"}, {"common": "x", "key": "x"}, {"common": "a", "key": "x"}):
            assert connection.execute(BY_ENTRIES, {"wanted": dump_str(entries)}).all() == []
