"""Add the `quota_classes` table."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0006"
down_revision = "0005"


def upgrade() -> None:
    op.create_table(
        "quota_classes",
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("limits", types.Json, nullable=False),
        sa.PrimaryKeyConstraint("name"),
    )
