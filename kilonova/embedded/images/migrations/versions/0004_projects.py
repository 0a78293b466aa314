"""Add the `projects` table, whose rows are locked during quota checks."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    op.create_table("projects", sa.Column("id", sa.String(length=255), nullable=False), sa.PrimaryKeyConstraint("id"))
