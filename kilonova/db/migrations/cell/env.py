"""The Alembic environment script for cell databases."""

from __future__ import annotations

from kilonova.db.cell_schema import metadata
from kilonova.sql import alembic_env

alembic_env.run(metadata)
