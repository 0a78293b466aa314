"""Paginated lists return the matching rows in order, from any marker."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.embedded import list_queries
from kilonova.embedded.database_access import MarkerNotFound
from kilonova.embedded.list_queries import (
    CALLER_PROJECT,
    EVERYTHING,
    Conditions,
    condition,
    count,
    fetch_page,
    index_for_lists,
    match_columns,
)
from kilonova.sql.engine import Database
from kilonova.sql.types import Timestamp
from tests.databases import DatabasePool

metadata = sa.MetaData()
CARS = sa.Table(
    "cars",
    metadata,
    sa.Column("id", sa.String(36), primary_key=True),
    sa.Column("created_at", Timestamp, nullable=False),
    sa.Column("project_id", sa.String(36), nullable=False),
    sa.Column("garage", sa.String(36), nullable=False),
    sa.Column("colour", sa.String(36)),
    sa.Column("doors", sa.Integer),
)
index_for_lists(CARS)
START = datetime(2026, 1, 1)
ROWS: list[dict[str, Any]] = [
    {
        "id": f"{number * 37 % 64:02d}",
        "created_at": START + timedelta(seconds=number // 3),
        "project_id": "ab"[number % 2],
        "garage": "xyz"[number % 3],
        "colour": (None, "red", "green")[number % 3],
        "doors": None if number % 5 == 0 else number % 4,
    }
    for number in range(24)
]
SEEN = condition(
    "seen",
    (("garage", sa.select(sa.literal("x")).where(CALLER_PROJECT == "b")), ("project_id", CALLER_PROJECT)),
    me="b",
)
WANTED: list[tuple[Conditions, Callable[[dict[str, Any]], bool]]] = [
    (EVERYTHING, lambda row: True),
    (SEEN, lambda row: row["project_id"] == "b" or row["garage"] == "x"),
    (match_columns({"colour": "red"}), lambda row: row["colour"] == "red"),
    (match_columns({"colour": None}), lambda row: row["colour"] is None),
    (match_columns({"doors": [1, 2, 9]}) & SEEN, lambda row: row["doors"] in (1, 2) and WANTED[1][1](row)),
    (condition("ids", sa.select(CARS.alias().c.id).where(CALLER_PROJECT == "b"), me="b"), lambda row: True),
    (match_columns({"id": []}), lambda row: False),
]
ORDERS = [
    (),
    (("created_at", True),),
    *((("colour", down),) for down in (False, True)),
    (("doors", False), ("colour", True)),
]


@pytest.fixture
def database(shared: DatabasePool, kind: str) -> Database:
    database = shared.empty(kind, "cars", metadata)
    with database.write() as c:
        c.execute(sa.insert(CARS), ROWS)
    return database


def in_order(rows: list[dict[str, Any]], order: tuple[tuple[str, bool], ...]) -> list[str]:
    down = order[0][1] if order else False
    for name, reverse in reversed((*order, ("created_at", down), ("id", down))):
        rows = sorted(rows, key=lambda row: (row[name] is not None, row[name]), reverse=reverse)
    return [row["id"] for row in rows]


@pytest.mark.parametrize("few", [0, 1000])
def test_pages_together_are_the_sorted_matches(database: Database, monkeypatch: pytest.MonkeyPatch, few: int) -> None:
    monkeypatch.setattr(list_queries, "MAX_SORTED_ROWS", few)
    with database.read() as c:
        for (wanted, matches), order in itertools.product(WANTED, ORDERS):
            expected = in_order([row for row in ROWS if matches(row)], order)
            assert [row["id"] for row in fetch_page(c, CARS, wanted, order, None, None)] == expected
            assert count(c, CARS, wanted) == len(expected)
            found: list[str] = []
            while more := fetch_page(c, CARS, wanted, order, 5, found[-1] if found else None):
                found += [row["id"] for row in more]
            assert found == expected, (wanted, order)


def test_a_marker_is_one_of_the_matches(database: Database) -> None:
    other = next(row["id"] for row in ROWS if row["colour"] != "red")
    with database.read() as c, pytest.raises(MarkerNotFound):
        fetch_page(c, CARS, match_columns({"colour": "red"}), (), 5, other)
