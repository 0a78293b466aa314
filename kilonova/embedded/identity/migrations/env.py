"""Alembic environment for the identity service's migrations."""

from __future__ import annotations

from kilonova.embedded.identity.tables import metadata
from kilonova.sql import alembic_env

alembic_env.run(metadata)
