"""Add the `presumed_up_at` column to agents."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0011"
down_revision = "0010"


def upgrade() -> None:
    with op.batch_alter_table("agents", schema=None) as batch_op:
        batch_op.add_column(sa.Column("presumed_up_at", types.Timestamp, nullable=True))
