"""The row store of the embedded services: conditions, updates and pagination."""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from kilonova.embedded.database_access import BadFilter, Duplicate, MarkerNotFound, Rows, Unstorable, paginate
from kilonova.sql.engine import Database
from tests.databases import DatabasePool

metadata = sa.MetaData()
THINGS = Rows(
    sa.Table(
        "things",
        metadata,
        sa.Column("id", sa.String(36), primary_key=True),
        sa.Column("number", sa.Integer),
        sa.Column("flag", sa.Boolean),
    )
)


@pytest.fixture
def database(shared: DatabasePool, kind: str) -> Database:
    database = shared.empty(kind, "things", metadata)
    with database.write() as connection:
        for key, number in (("a", 1), ("b", None), ("c", 2)):
            THINGS.insert(connection, {"id": key, "number": number, "flag": key == "c"})
    return database


def keys(database: Database, where: dict[str, object]) -> list[str]:
    with database.read() as connection:
        return sorted(row["id"] for row in THINGS.find(connection, where))


def test_conditions_are_equal_one_of_and_null(database: Database) -> None:
    assert keys(database, {"number": 1}) == ["a"]
    assert keys(database, {"number": [1, 2, 3]}) == ["a", "c"]
    assert keys(database, {"number": None}) == ["b"]
    assert keys(database, {"number": []}) == []
    assert keys(database, {"number": (1, 2), "flag": True}) == ["c"]


def test_rows_are_found_by_further_conditions_in_sql_and_can_be_locked(database: Database) -> None:
    larger = THINGS.table.c.number > sa.bindparam("least", type_=sa.Integer)
    with database.write() as connection:
        assert [row["id"] for row in THINGS.find(connection, {"flag": True}, larger, lock=True, least=1)] == ["c"]
        assert THINGS.find(connection, {"flag": True}, larger, least=2) == []


def test_an_update_with_a_condition_is_a_compare_and_swap(database: Database) -> None:
    with database.write() as connection:
        assert THINGS.update(connection, {"id": "a", "number": 1}, {"number": 5}) == 1
        assert THINGS.update(connection, {"id": "a", "number": 1}, {"number": 6}) == 0
        assert THINGS.update(connection, "b", {"number": 7, "flag": True}) == 1
        assert THINGS.update(connection, "a", {}) == 1
        assert THINGS.get(connection, "a") == {"id": "a", "number": 5, "flag": False}
        assert THINGS.get(connection, "none") is None
        assert THINGS.delete(connection, {"flag": True}) == 2


def test_a_taken_key_is_a_duplicate_and_nothing_of_the_transaction_stays(database: Database) -> None:
    def insert(*keys: str) -> None:
        with database.write() as connection:
            for key in keys:
                THINGS.insert(connection, {"id": key})

    with pytest.raises(Duplicate):
        insert("d", "a")
    assert keys(database, {}) == ["a", "b", "c"]


def test_query_arguments_become_conditions_of_the_columns_type() -> None:
    assert THINGS.parse_filters({"flag": "True", "number": ["1", "2"], "other": "x"}) == {
        "flag": True,
        "number": [1, 2],
    }
    with pytest.raises(BadFilter):
        THINGS.parse_filters({"flag": "perhaps"})
    for number in ("many", str(2**31), str(-(2**31) - 1)):
        with pytest.raises(BadFilter):
            THINGS.parse_filters({"number": number})


ROWS = [{"id": key, "number": number} for key, number in (("a", 2), ("b", None), ("c", 1), ("d", 2))]


@pytest.mark.parametrize(
    ("sort", "expected"),
    [
        ((("number", "asc"), ("id", "asc")), "bcad"),
        ((("number", "desc"), ("id", "asc")), "adcb"),
        ((("number", "desc"), ("id", "desc")), "dacb"),
    ],
)
def test_pages_are_sorted_by_all_keys_with_nulls_lowest(sort: list[tuple[str, str]], expected: str) -> None:
    assert "".join(row["id"] for row in paginate(ROWS, sort=sort)[0]) == expected


def test_pages_follow_each_other_without_gap_or_overlap() -> None:
    seen, marker, more = "", None, True
    while more:
        rows, more = paginate(ROWS, sort=(("id", "asc"),), limit=3, marker=marker)
        seen, marker = seen + "".join(row["id"] for row in rows), rows[-1]["id"]
    assert seen == "abcd"
    with pytest.raises(MarkerNotFound):
        paginate(ROWS, sort=(("id", "asc"),), marker="z")


def test_a_text_that_exceeds_its_column_is_refused_on_every_database(database: Database) -> None:
    with database.write() as connection:
        THINGS.insert(connection, {"id": "i" * 36, "number": None, "flag": None})
        with pytest.raises(Unstorable):
            THINGS.insert(connection, {"id": "i" * 37, "number": None, "flag": None})


@pytest.mark.integration
def test_a_value_that_the_database_cannot_keep_is_refused(shared: DatabasePool) -> None:
    database = shared.empty("postgresql", "things", metadata)
    with pytest.raises(Unstorable, match="A value is too long"), database.write() as connection:
        THINGS.insert(connection, {"id": "i", "number": 2**31, "flag": None})
