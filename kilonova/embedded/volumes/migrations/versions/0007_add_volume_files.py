"""Add the volumes' `name_id` column and the `volume_jobs` table, for the file backend."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0007"
down_revision = "0006"


def upgrade() -> None:
    op.add_column("volumes", sa.Column("name_id", types.Uuid, nullable=True))
    op.create_index("volumes_name_id", "volumes", ["name_id", "created_at", "id"])
    op.create_table(
        "volume_jobs",
        sa.Column("id", sa.Integer(), autoincrement=True, nullable=False),
        sa.Column("kind", sa.String(length=16), nullable=False),
        sa.Column("subject", types.Uuid, nullable=False),
        sa.Column("source", sa.String(length=255), nullable=True),
        sa.Column("target", sa.String(length=255), nullable=False),
        sa.PrimaryKeyConstraint("id"),
    )
