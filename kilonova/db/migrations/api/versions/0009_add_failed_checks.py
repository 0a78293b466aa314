"""Add the table in which processes report their failed readiness checks."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    op.create_table(
        "failed_checks",
        sa.Column("id", sa.String(length=32), nullable=False),
        sa.Column("process", sa.String(length=32), nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("pid", sa.Integer(), nullable=False),
        sa.Column("ready", sa.Boolean(), nullable=False),
        sa.Column("checks", types.LongText, nullable=False),
        sa.Column("reported_at", types.Timestamp, nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_failed_checks")),
    )
