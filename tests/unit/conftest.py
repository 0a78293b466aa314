"""Fixtures of the unit tests. A test that uses a database runs on each available kind of database."""

from __future__ import annotations

import pytest

from kilonova.db import api_schema, cell_schema
from kilonova.sql.engine import Database
from tests.databases import KINDS, DatabasePool
from tests.unit.http.fake_keystone import Keystone

CELL = "11111111-1111-1111-1111-111111111111"


@pytest.fixture(params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    """The kind of all databases of a test."""
    return str(request.param)


@pytest.fixture
def cell(shared: DatabasePool, kind: str) -> Database:
    """An empty cell database."""
    return shared.empty(kind, "cell", cell_schema.metadata)


@pytest.fixture
def api(shared: DatabasePool, kind: str) -> Database:
    """An API database with nothing but one cell on record."""
    made = shared.empty(kind, "api", api_schema.metadata)
    with made.write() as connection:
        row = {"uuid": CELL, "name": "cell1", "transport_url": "", "database_connection": ""}
        connection.execute(api_schema.cell_mappings.insert(), row)
    return made


@pytest.fixture
def keystone() -> Keystone:
    return Keystone()
