"""Add the `deleted_images` table, which prevents the reuse of image ids."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    op.create_table(
        "deleted_images",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("deleted_at", types.Timestamp, nullable=False),
        sa.PrimaryKeyConstraint("id"),
    )
