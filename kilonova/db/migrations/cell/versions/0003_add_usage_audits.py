"""Add the `usage_audits` table."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    op.create_table(
        "usage_audits",
        sa.Column("id", sa.Integer(), autoincrement=True, nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("period_beginning", types.Timestamp, nullable=False),
        sa.Column("period_ending", types.Timestamp, nullable=False),
        sa.Column("state", sa.String(length=16), nullable=False),
        sa.Column("instances", sa.Integer(), nullable=False),
        sa.Column("errors", sa.Integer(), nullable=False),
        sa.Column("message", sa.String(length=255), nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=True),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_usage_audits")),
        sa.UniqueConstraint("period_ending", "period_beginning", "host", name="usage_audits_period_host"),
    )
