"""Add the access lists and the encryption settings of volume types."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0008"
down_revision = "0007"


def upgrade() -> None:
    op.add_column("volume_types", sa.Column("encryption", types.Json, nullable=True))
    op.create_table(
        "volume_type_access",
        sa.Column("volume_type_id", types.Uuid, nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.ForeignKeyConstraint(["volume_type_id"], ["volume_types.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("volume_type_id", "project_id"),
    )
