"""The Alembic environment that runs Placement's migrations."""

from __future__ import annotations

from kilonova.placement.store.schema import metadata
from kilonova.sql import alembic_env

alembic_env.run(metadata)
