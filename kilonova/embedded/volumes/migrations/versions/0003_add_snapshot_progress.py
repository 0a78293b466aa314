"""Add the `progress` column to snapshots."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    with op.batch_alter_table("snapshots", schema=None) as batch_op:
        batch_op.add_column(sa.Column("progress", sa.String(length=255), nullable=True))
        batch_op.create_index("snapshots_progress", ["progress", "created_at", "id"])
