"""Add the snapshots' `image_metadata` column."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    op.add_column("snapshots", sa.Column("image_metadata", types.Json, nullable=True))
