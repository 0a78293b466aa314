"""Alembic environment for the network service's migrations."""

from __future__ import annotations

from kilonova.embedded.network.tables import METADATA
from kilonova.sql import alembic_env

alembic_env.run(METADATA)
