"""The Alembic environment script for the API database."""

from __future__ import annotations

from kilonova.db.api_schema import metadata
from kilonova.sql import alembic_env

alembic_env.run(metadata)
