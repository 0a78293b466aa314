"""Alembic environment for the volume service's migrations."""

from __future__ import annotations

from kilonova.embedded.volumes.tables import METADATA
from kilonova.sql import alembic_env

alembic_env.run(METADATA)
