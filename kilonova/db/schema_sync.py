"""Creation, upgrade and version check of the API and cell database schemas."""

from __future__ import annotations

from kilonova.db import api_schema, cell_schema
from kilonova.sql import migrate
from kilonova.sql.engine import Database

API_REVISIONS = "kilonova.db.migrations.api"
CELL_REVISIONS = "kilonova.db.migrations.cell"


def prepare_api(database: Database) -> None:
    """Create or upgrade the API database's tables. Raises the errors of `sql.migrate.prepare`."""
    migrate.prepare(database, api_schema.metadata, API_REVISIONS, main_table="flavors")


def prepare_cell(database: Database) -> None:
    """Create or upgrade a cell database's tables. Raises the errors of `sql.migrate.prepare`."""
    migrate.prepare(database, cell_schema.metadata, CELL_REVISIONS, main_table="instances")


def require_api(database: Database) -> None:
    """Check that the API database is at the newest revision. Raises the errors of `sql.migrate.require`."""
    migrate.require(database, API_REVISIONS)


def require_cell(database: Database) -> None:
    """Check that a cell database is at the newest revision. Raises the errors of `sql.migrate.require`."""
    migrate.require(database, CELL_REVISIONS)
