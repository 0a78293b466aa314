"""Alembic environment for the image service's migrations."""

from __future__ import annotations

from kilonova.embedded.images.tables import metadata
from kilonova.sql import alembic_env

alembic_env.run(metadata)
